// `omxsup node`: what comes before the daemon, which is its account, its log, its admission and its stored options.
#include <sys/stat.h>

#include <algorithm>

#include "policy/files/policy_files.h"
#include "protocol/base/stderr.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/system_service.h"
#include "remote/daemon/admin/log_file.h"
#include "remote/daemon/admin/node_config.h"
#include "remote/daemon/helpers/own_limits.h"
#include "remote/daemon/main/start_conditions.h"
#include "supervisor/base/options/version.h"
#include "supervisor/base/os/output.h"
#include "supervisor/cli/main/cli.h"
#include "supervisor/cli/members/enrolment.h"
#include "supervisor/cli/service/system_setup.h"

namespace omx {
namespace {

std::string option_in(const std::string& word) {
    return word.substr(0, word.find('=')).substr(std::min<size_t>(2, word.size()));
}

Status enter_system_service(const NodeOptions& o) {
    auto keys = OMX_VALUE(open_keys(ServiceKind::system, o.token ? IfAbsent::create : IfAbsent::fail));
    if (o.writes_log && mkdir(kSystemLogDirectory, 0755) == 0)
        std::ignore = chown(kSystemLogDirectory, system_account().value_or(0), -1);
    OMX_TRY(become_system_service());
    if (o.token || keys.is_member()) return {};
    return fail("the system service is in no cluster; run `omxsup cluster init --system`");
}

// They count for less than the command line and the policy.
Result<NodeOptions> with_stored_options(const NodeOptions& given, const KeyStore& store) {
    auto words = OMX_VALUE(store.is_member() && !given.insecure ? store.node_options() : std::vector<std::string>());
    std::erase_if(words, [&](auto& word) { return given.given.contains(option_in(word)); });
    if (words.empty()) return given;
    words.insert(words.begin(), {"omxsup", "node"});
    words.insert(words.end(), given.words.begin(), given.words.end());
    std::vector<char*> arguments(words.size());
    std::ranges::transform(words, arguments.begin(), [](auto& word) { return word.data(); });
    auto line = parse_command_line(static_cast<int>(arguments.size()), arguments.data());
    if (!line) return fail(fmt::format("correct or delete {}", printable((store.directory() / "options").native())));
    auto options = std::get<NodeOptions>(line->invocation);
    options.given = given.given;
    return options;
}

std::vector<std::string> worth_storing(std::vector<std::string> words) {
    constexpr std::array<std::string_view, 11> kPassing{"token",    "join",      "system",    "log",
                                                        "without",  "link",      "lanes",     "patience",
                                                        "test-cpu", "test-skew", "ignore-cpu"};
    std::erase_if(words,
                  [&](auto& word) { return std::ranges::count(kPassing, option_in(word)) || word.contains('\n'); });
    return words;
}

}  // namespace

Status check_node(const NodeOptions& given) {
    // Root reads other policy files than the service's account does.
    if (given.system) OMX_TRY(enter_system_service(given));
    auto o = OMX_VALUE(with_policy(given, load_policy().policy));
    if (o.system && !given.system) OMX_TRY(enter_system_service(o));
    auto store = KeyStore::of_user();
    o = OMX_VALUE(with_stored_options(given, store));
    o = OMX_VALUE(with_policy(o, load_policy().policy));
    bool has_key = !o.insecure && store.is_member();
    if (has_key) OMX_TRY(store.identity());
    OMX_TRY(permitted_address(o, has_key));
    if (auto unusable = unusable_settings(o); !unusable.empty()) return std::unexpected(unusable.front().error);
    auto present_node = daemon_pid(own_daemon_socket_name());
    return present_node ? check_ports(o, *present_node) : Status();
}

static Result<int> join_and_run_node(const NodeOptions& given, const NodeOptions& o) {
    auto store = KeyStore::of_user();
    if (o.token) OMX_TRY(join_with_token(store, o.join, *o.token, o.name, worth_storing(given.words)));
    auto options = OMX_VALUE(with_stored_options(given, store));
    std::string_view version = version_line();
    options.version = version.substr(version.find(' ') + 1);
    return node_main(options);
}

Result<int> run_command(const NodeOptions& given) {
    raise_own_limits();
    auto o = with_policy(given, load_policy().policy);
    if (o.value_or(given).system) OMX_TRY(enter_system_service(o.value_or(given)));
    LogWriter log;
    if (o.value_or(given).writes_log) {
        if (auto started = log.start(node_log_path(is_system_service())); !started)
            print_to_stderr("omxsup node: {}\n", started.error().what);
    }
    // The error is printed here, while the log is open.
    return exit_status_of(o ? join_and_run_node(given, *o) : std::unexpected(o.error()));
}

}  // namespace omx
