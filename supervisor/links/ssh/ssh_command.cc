#include "supervisor/links/ssh/ssh_command.h"

#include <algorithm>
#include <cctype>

#include "protocol/base/text.h"
#include "protocol/transport/tunnel_address.h"
#include "remote/daemon/main/ssh_node.h"
#include "supervisor/base/options/version.h"

namespace omx {

namespace {

// The login shell may be csh or fish, so this is one line without single quotes, backslashes or exclamation marks.
// The copy gets its name only when it is whole, so that two jobs may send it at once, and never replaces one that
// another machine runs over NFS. Where AppArmor lets only the installed program make namespaces, a job tries any
// version of that.
constexpr std::string_view kScript =
    R"sh(say() {{ echo; echo "{mark}$*"; }}; stop() {{ say "{failed}$*"; exit 1; }}; )sh"
    R"sh(read -r hash size mode id || exit 1; for installed in /usr/bin/omxsup /usr/local/bin/omxsup; do )sh"
    R"sh(if [ "$("$installed" --version 2>&1 </dev/null)" = "{version}" ] || {{ [ -x "$installed" ] && )sh"
    R"sh(case $mode in {start}|{rejoin}) grep -qs 1 /proc/sys/kernel/apparmor_restrict_unprivileged_userns;; )sh"
    R"sh(*) false;; esac; }}; then exec "$installed" {argument} "$mode" "$id"; fi; done; )sh"
    R"sh(dir=${{XDG_CACHE_HOME:-$HOME/.cache}}/omxsup; )sh"
    R"sh(program=$dir/omxsup-$hash; elsewhere="set XDG_CACHE_HOME there to another directory"; )sh"
    R"sh(if [ -x "$program" ]; then :; else )sh"
    R"sh([ "$(uname -sm)" = "Linux x86_64" ] || stop "it is $(uname -sm), and omxsup needs Linux x86_64"; )sh"
    R"sh((umask 077; mkdir -p "$dir") && [ -O "$dir" ] && chmod 700 "$dir" && part=$(mktemp "$dir/part.XXXXXX") )sh"
    R"sh(|| stop "cannot write to $dir; $elsewhere"; )sh"
    R"sh(tidy() {{ rm -f "$part"; }}; trap tidy EXIT; trap exit HUP PIPE TERM; say {send}; )sh"
    R"sh(head -c "$size" >"$part" && [ "$(sha256sum <"$part")" = "$hash  -" ] )sh"
    R"sh(|| stop "the copy in $dir is incomplete; free some space, or $elsewhere"; )sh"
    R"sh(chmod 700 "$part" && {{ ln "$part" "$program" 2>/dev/null || [ -x "$program" ] || mv -f "$part" "$program"; }} )sh"
    R"sh(&& tidy && [ -x "$program" ] )sh"
    R"sh(|| stop "programs may not run in $dir; $elsewhere"; fi; )sh"
    R"sh([ -O "$dir" ] && [ -O "$program" ] || stop "$dir belongs to another user; $elsewhere"; )sh"
    R"sh(exec "$program" {argument} "$mode" "$id")sh";

// ssh takes a port only in a URI.
std::string destination_of(std::string_view place) {
    auto host = place.substr(place.rfind('@') + 1);
    bool has_port = std::ranges::count(host, ':') == 1 || host.contains("]:");
    return fmt::format("{}{}", has_port && !place.starts_with("ssh://") ? "ssh://" : "", place);
}

// A ProxyCommand puts the names into a shell's command line.
Status check_place(std::string_view place) {
    if (place.size() > kMostPlaceBytes)
        return fail(fmt::format("'{}' is longer than {} bytes; give it an alias in ~/.ssh/config and use ssh://ALIAS",
                                printable(place), kMostPlaceBytes));
    auto names = place.starts_with("ssh://") ? place.substr(6) : place;
    auto host = names.substr(names.rfind('@') + 1);
    auto is_plain = [](unsigned char c) { return std::isalnum(c) || std::string_view("@._-+:[]%").contains(char(c)); };
    if (host.empty() || host.starts_with('-') || host.starts_with(':') || names.starts_with('-') ||
        names.starts_with('@') || !std::ranges::all_of(names, is_plain))
        return fail(fmt::format("'{}' is not USER@HOST[:PORT] or ssh://[USER@]HOST[:PORT]", printable(place)));
    return {};
}

}  // namespace

Result<std::vector<std::string>> ssh_command(std::string_view place, const SshOptions& options) {
    OMX_TRY(check_place(place));
    constexpr unsigned kProbes = 6;
    // The user's configuration decides how to log in. What it says about the session itself would break the stream, or
    // offer the far end more than the job needs.
    std::vector<std::string> words{"ssh",
                                   "-T",
                                   "-a",
                                   "-x",
                                   "-enone",
                                   "-oClearAllForwardings=yes",
                                   "-oRemoteCommand=none",
                                   "-oPermitLocalCommand=no"};
    words.push_back(fmt::format("-oServerAliveInterval={}", std::max(1U, options.patience_s / kProbes)));
    words.push_back(fmt::format("-oServerAliveCountMax={}", kProbes - 1));
    if (!options.may_prompt) words.emplace_back("-oBatchMode=yes");
    auto script =
        fmt::format(kScript, fmt::arg("mark", kSshMark), fmt::arg("failed", kSshFailed),
                    fmt::arg("version", version_line()), fmt::arg("start", kSshStart), fmt::arg("rejoin", kSshRejoin),
                    fmt::arg("send", kSshSend), fmt::arg("argument", kSshNodeArgument));
    words.insert(words.end(), {"--", destination_of(place), fmt::format("exec sh -c '{}'", script)});
    return words;
}

}  // namespace omx
