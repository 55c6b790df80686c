#!/bin/bash
# Everyday work with files in the directory $1. What it prints does not depend on the file system.
set -eu
cd "$1"
export GIT_AUTHOR_DATE='1700000000 +0000' GIT_COMMITTER_DATE='1700000000 +0000'
git init -q -b main origin
for n in 1 2 3; do echo "int f$n(void) { return $n; }" >"origin/f$n.c"; done
echo 'int f1(void), f2(void), f3(void); int main(void) { return f1() + f2() + f3() - 6; }' >origin/main.c
echo 'main: main.o f1.o f2.o f3.o' >origin/Makefile
seq 200000 >origin/table
ln -s table origin/link
git -C origin add .
git -C origin -c user.name=test -c user.email=test@example.org commit -qm first
git clone -q --no-local origin clone
git -C clone fsck --no-progress
git -C clone rev-parse HEAD
make -s -j2 -C clone
clone/main
git -C clone status --short
ln clone/table clone/same
rsync -aH --exclude .git clone/ copy
mkdir unpacked
tar -C copy -cf archive.tar .
tar -C unpacked -xf archive.tar
diff -r copy unpacked
find unpacked ! -type d -printf '%p %y %m %n %s %l\n' | sort
cat unpacked/* | sha256sum
sqlite3 db 'create table t(n)'
for _ in 1 2; do
    seq 40 | sed 's/.*/insert into t values (&);/' | sqlite3 -cmd '.timeout 60000' db &
done
wait
sqlite3 db 'select count(*), sum(n) from t; pragma integrity_check'
rm -r copy unpacked
ls
