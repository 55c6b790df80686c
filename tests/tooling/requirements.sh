# shellcheck shell=bash
# What ./dev needs, and how it gets it. With apt it installs what is missing; elsewhere it stops with a list.
#
# An entry is DEBIAN_PACKAGE:KIND:NAME. KIND says how to look for NAME without a package manager: as a program (with
# alternatives separated by "|"), a header, a static library, a Python module or a file.

# shellcheck disable=SC2034  # The lists are used by ./dev.
build_requirements=(
    g++:program:c++ meson:program:meson ninja-build:program:ninja pkg-config:program:pkg-config python3:program:python3
    g++:library:libstdc++.a libc6-dev:library:libc.a libseccomp-dev:library:libseccomp.a
    libfuse3-dev:library:libfuse3.a liblz4-dev:library:liblz4.a
    liburing-dev:library:liburing.a libjansson-dev:library:libjansson.a libfmt-dev:header:fmt/core.h
    libcli11-dev:header:CLI/CLI.hpp doctest-dev:header:doctest/doctest.h libtomlplusplus-dev:header:toml++/toml.h
    libxxhash-dev:header:xxhash.h libssl-dev:library:libssl.a libncurses-dev:library:libncursesw.a
    scdoc:program:scdoc
)
# Debian 13's static OpenSSL needs the two libraries, but its package does not depend on them. Without dpkg-dev, Meson
# installs into lib64, where Debian's loader does not look.
apt_requirements=(zlib1g-dev:library:libz.a libzstd-dev:library:libzstd.a dpkg-dev:program:dpkg-architecture)
package_requirements=(lintian:program:lintian dpkg:program:dpkg-deb)
# The real programs that the tests run, and what the harness itself calls.
test_requirements=(
    bash:program:bash busybox-static:program:busybox bzip2:program:bzip2 coreutils:program:sort diffutils:program:diff
    file:program:file findutils:program:find gawk:program:gawk gcc:program:gcc git:program:git grep:program:grep
    gzip:program:gzip iproute2:program:ip make:program:make openssl:program:openssl less:program:less perl:program:perl
    procps:program:ps rsync:program:rsync sed:program:sed sqlite3:program:sqlite3 strace:program:strace tar:program:tar
    tmux:program:tmux util-linux:program:setpriv vim-tiny:program:vi xz-utils:program:xz
    openssh-client:program:ssh openssh-server:program:sshd libnss-wrapper:library:libnss_wrapper.so
    zsh:program:zsh fish:program:fish fuse3:program:fusermount3 liblmdb0:library:liblmdb.so.0
    bubblewrap:program:bwrap
    bindfs:program:bindfs e2fsprogs:program:mkfs.ext4 mount:program:mount squashfs-tools:program:mksquashfs
    musl-tools:program:musl-gcc python3-distributed:module:distributed python3-joblib:module:joblib
    openmpi-bin:program:mpirun libopenmpi-dev:program:mpicc mpich:program:mpirun libmpich-dev:program:mpicc
    uidmap:program:newuidmap btrfs-progs:program:mkfs.btrfs
)
# Slurm's services do not start without /etc/slurm/slurm.conf, and that of munge listens only on a Unix socket.
soak_requirements=(
    ffmpeg:program:ffmpeg python3-numpy:module:numpy python3-tqdm:module:tqdm
    slurmctld:program:slurmctld slurmd:program:slurmd slurm-client:program:sbatch munge:program:munged
)
vm_requirements=(
    qemu-system-x86:program:qemu-system-x86_64 qemu-utils:program:qemu-img mmdebstrap:program:mmdebstrap
    e2fsprogs:program:mke2fs systemd:program:systemctl dpkg:program:dpkg-deb git:program:git iproute2:program:ip
    openssh-client:program:ssh
)
lint_requirements=(
    'clang-format-19:program:clang-format-19|clang-format'
    flake8:program:flake8 mypy:program:mypy shellcheck:program:shellcheck git:program:git
)

has_apt() { command -v apt-get >/dev/null && command -v dpkg-query >/dev/null; }

as_root() { if [ "$EUID" = 0 ]; then "$@"; else sudo "$@"; fi; }

# CXX may have several words, as in "ccache g++".
compiler() { ${CXX:-c++} "$@"; }

has_file() { [ -e "$1" ]; }

has_module() { /usr/bin/python3 -c "import $1" 2>/dev/null; }

has_program() {
    local name
    for name in ${1//|/ }; do
        ! PATH=$PATH:/usr/sbin:/sbin command -v "$name" >/dev/null || return 0
    done
    return 1
}

has_header() {
    printf '#if !__has_include(<%s>)\n#error\n#endif\n' "$1" | compiler -E -x c++ - >/dev/null 2>&1
}

has_library() {
    [[ $(compiler -print-file-name="$1" 2>/dev/null) == /* ]]
}

stop_unless_present() {
    local entry package kind name missing=()
    for entry; do
        IFS=: read -r package kind name <<<"$entry"
        "has_$kind" "$name" || missing+=("$(printf '  %-8s %-22s %s' "$kind" "${name%%|*}" "$package")")
    done
    [ ${#missing[@]} != 0 ] || return 0
    say "these are missing. This machine has no apt, so only its own package manager can install them."
    say "The last column has Debian's name for the package. Libraries must be the static ones."
    printf '%s\n' "${missing[@]}" >&2
    return 1
}

# No network is touched and no package list is read while nothing is missing.
install_with_apt() {
    local installed package missing=()
    installed=$(dpkg-query -W -f '${db:Status-Status} ${Package}\n' "${@%%:*}" 2>/dev/null || true)
    for package in "${@%%:*}"; do
        [[ $'\n'$installed$'\n' == *$'\n'"installed $package"$'\n'* || " ${missing[*]} " == *" $package "* ]] ||
            missing+=("$package")
    done
    [ ${#missing[@]} != 0 ] || return 0
    say "installing ${missing[*]}"
    # The tests start their own sshd. Installing one must not open the machine to logins.
    if [[ " ${missing[*]} " == *" openssh-server "* ]]; then
        say "creating /etc/ssh/sshd_not_to_be_run, so that the new ssh service stays off"
        as_root install -D -m 644 /dev/null /etc/ssh/sshd_not_to_be_run
    fi
    as_root apt-get -q update >&2 &&
        as_root env DEBIAN_FRONTEND=noninteractive apt-get -qy install --no-install-recommends \
            "${missing[@]}" >&2 &&
        return 0
    say "could not install these packages. Ask root to install them, and run ./dev again: ${missing[*]}"
    return 1
}

# require ENTRY...
require() {
    if has_apt; then
        install_with_apt "$@"
    else
        stop_unless_present "$@"
    fi
}

! has_apt || build_requirements+=("${apt_requirements[@]}")
# It is a package of its own in Debian 13, and before that only another name of binutils.
has_program ld.gold || test_requirements+=(binutils-gold:program:ld.gold)

# Not every system offers the fast release.
require_clang_tidy() {
    local version=19
    [ -z "$(offered_version clang-tidy-22)" ] || version=22
    require "clang-tidy-$version:program:clang-tidy-22|clang-tidy-19|clang-tidy"
}

# require_for COMMAND: gets all that this command of ./dev needs.
require_for() {
    case $1 in
        lint) require "${lint_requirements[@]}" && require_clang_tidy ;;
        package) require "${build_requirements[@]}" "${package_requirements[@]}" ;;
        soak) require "${build_requirements[@]}" "${test_requirements[@]}" "${soak_requirements[@]}" ;;
        test) require "${build_requirements[@]}" "${test_requirements[@]}" ;;
        vm) require "${build_requirements[@]}" "${vm_requirements[@]}" ;;
        *) require "${build_requirements[@]}" ;;
    esac
}
