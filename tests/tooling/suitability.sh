# shellcheck shell=bash
# Decides whether this system's own compiler and libraries can build omxsup. It uses requirements.sh.

# An entry is DEBIAN_PACKAGE:NAME:VERSION, where NAME is a program or a module of pkg-config. docs/guide/install.md
# repeats them.
least_versions=(
    g++:c++:16 meson:meson:1.0 libssl-dev:libssl:3.0 libfuse3-dev:fuse3:3.14 liburing-dev:liburing:2.3
    libseccomp-dev:libseccomp:2.5 libfmt-dev:fmt:9 libcli11-dev:CLI11:2.1 libtomlplusplus-dev:tomlplusplus:3.3
    libxxhash-dev:libxxhash:0.8 libjansson-dev:jansson:2.14 liblz4-dev:liblz4:1.9
)
static_modules=(libseccomp liburing jansson libssl libcrypto ncursesw fuse3 liblz4)

installed_version() {
    case $1 in
        c++) compiler -dumpversion ;;
        meson) meson --version ;;
        *) pkg-config --modversion "$1" ;;
    esac 2>/dev/null
}

offered_version() {
    ! has_apt || LC_ALL=C apt-cache policy "$1" | sed -nE '3s/^ *Candidate: ([0-9]+:)?([0-9][0-9.]*).*/\2/p'
}

# It asks apt about what is not installed, so that nothing is installed in vain.
has_least_versions() {
    local entry package name least version status=0
    for entry in "${least_versions[@]}"; do
        IFS=: read -r package name least <<<"$entry"
        version=$(installed_version "$name") || version=$(offered_version "$package")
        if [ -n "$version" ] && ! printf '%s\n' "$least" "$version" | sort -C -V; then
            say "this system has $package $version, and omxsup needs $least or newer."
            status=1
        fi
    done
    return $status
}

links_statically() {
    local flags
    # shellcheck disable=SC2086  # Each flag is an argument.
    flags=$(pkg-config --static --libs "${static_modules[@]}") &&
        compiler -static -x c++ - -o /dev/null $flags <<<'int main() {}' && return 0
    say "this system's libraries cannot be linked statically."
    return 1
}

# system_can_build REQUIREMENT...: installs them if that can help, and otherwise says what is wrong.
system_can_build() {
    if [ -n "${CXX:-}" ] && ! compiler -dumpversion >/dev/null 2>&1; then
        say "CXX is '$CXX', which does not run. Correct it or unset it."
        exit 1
    fi
    has_least_versions || return
    # A fresh system has no package lists, so apt has not been able to answer yet.
    if has_apt && [ -z "$(offered_version libfuse3-dev)" ]; then
        as_root apt-get -q update >&2 && has_least_versions || return
    fi
    require "$@" && links_statically
}
