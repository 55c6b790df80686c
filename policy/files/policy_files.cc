#include "policy/files/policy_files.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>

#include "loader/os/cpu_usage.h"
#include "policy/files/accounts.h"
#include "policy/files/home_paths.h"
#include "policy/files/policy_parser.h"
#include "policy/rules/keys.h"
#include "protocol/base/unique_fd.h"
#include "protocol/base/words.h"
#include "protocol/cluster/system_service.h"

namespace omx {
namespace {

constexpr size_t kMaxBytes = 64 << 10;
constexpr const char *kAdminFile = "/etc/omxsup/policy.toml", *kAdminDirectory = "/etc/omxsup/policy.d";

enum class Author { admin, user, anyone };

// `text` has what could be read even if the file is refused.
Status read_text(int file, const std::string& path, Author author, std::string& text) {
    struct stat about{};
    if (file < 0 || fstat(file, &about) < 0) return fail_errno(path);
    if (!S_ISREG(about.st_mode)) return fail(path + " is not a regular file: replace it with one, or remove it");
    text.resize(kMaxBytes);
    auto bytes = read(file, text.data(), text.size());
    if (bytes < 0) return fail_errno(path);
    text.resize(static_cast<size_t>(bytes));
    if (text.size() == kMaxBytes)
        return fail_errno(fmt::format("{} must stay below {} KiB", path, kMaxBytes >> 10), EFBIG);
    bool is_own = (about.st_uid == geteuid() || about.st_uid == 0) && !(about.st_mode & (S_IWGRP | S_IWOTH));
    if (author == Author::user && !is_own)
        return fail(path + " doesn't count: it must be yours, and nobody else may write to it (chmod go-w)");
    return {};
}

// Other users can make a supervisor read the files as often as they like, so an unchanged text is not parsed again.
Status parse_into(PolicyFile& layer, const std::string& path, const std::string& text,
                  const std::string& resolved_home) {
    static std::map<std::string, std::pair<std::string, Result<PolicyFile>>> known;
    auto& [last_text, parsed] = known[path];
    if (text != last_text || (!parsed && parsed.error().code)) parsed = parse_policy_in_child(text), last_text = text;
    if (!parsed) return fail(fmt::format("{}, {}", path, parsed.error().what));
    auto file = *parsed;
    expand_home_paths(file, resolved_home);
    layer.append(file, path);
    return {};
}

std::string spelled_as_keys(std::string_view given) {
    auto text = lower_case(given);
    std::erase(text, '\0');  // Of UTF-16.
    std::ranges::replace(text, '_', '-');
    return text;
}

bool may_have_denials(std::string_view given) {
    auto text = spelled_as_keys(given);
    return text.contains("deny-path") || text.contains("deny-call");
}

bool may_have_rules(std::string_view given) {
    if (may_have_denials(given)) return true;
    auto text = spelled_as_keys(given);
    auto is_named = [&](auto& key) { return key.table != PolicyTable::top && text.contains(key.name); };
    return text.contains("program") || text.contains("node") || std::ranges::any_of(policy_keys(), is_named);
}

bool is_absent(const std::string& path, Author author, int error) {
    if (author == Author::anyone) return false;
    // sudo leaves $HOME, which may be closed to the new user.
    return error == ENOENT || error == ENOTDIR ||
           (error == EACCES && author == Author::user && access(path.c_str(), F_OK) != 0);
}

void read_into(PolicyTexts& texts, const std::string& path, Author author) {
    UniqueFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
    if (!file && is_absent(path, author, errno)) return;
    std::string text;
    auto done = read_text(file.get(), path, author, text);
    if (text.contains('~')) texts.resolved_home = home_without_links();
    auto use = author == Author::admin ? PolicyTexts::Use::admin : PolicyTexts::Use::user;
    texts.files.push_back({use, path, std::move(text), std::move(done)});
}

void load(const PolicyTexts::File& file, const std::string& resolved_home, LoadedPolicy& loaded) {
    const auto& [use, path, text, status] = file;
    auto& layer = use == PolicyTexts::Use::admin ? loaded.policy.admin : loaded.policy.user;
    auto done = status ? parse_into(layer, path, text, resolved_home) : status;
    loaded.files.push_back(printable(path));
    loaded.has_unread_denials |= !done && may_have_denials(text);
    if (done || !loaded.policy.mistake.empty()) return;
    loaded.mistake = printable(done.error().what);
    if (done.error().code || may_have_rules(text)) loaded.policy.mistake = loaded.mistake;
}

// For an account without a name, any file that is called after an unknown user may be its own.
void read_files_of_all_users(PolicyTexts& texts) {
    std::error_code unlisted;
    for (std::filesystem::directory_iterator entry(kAdminDirectory, unlisted), end; entry != end;
         entry.increment(unlisted))
        if (const auto& path = entry->path(); path.extension() == ".toml")
            texts.files.push_back({PolicyTexts::Use::unless_user_is_known, path, read_proc_file(path), {}});
}

void refuse_unless_user_is_known(const PolicyTexts::File& file, const Accounts& users, LoadedPolicy& loaded) {
    if (users.id_of(std::filesystem::path(file.path).stem())) return;
    loaded.has_unread_denials |= may_have_denials(file.text);
    if (!loaded.policy.mistake.empty()) return;
    loaded.policy.mistake = loaded.mistake = printable(
        fmt::format("{} may be meant for you, because this machine knows neither that user nor a name for uid {}: "
                    "repair its name service, or call the file after a uid",
                    file.path, geteuid()));
}

}  // namespace

std::string user_policy_path() {
    auto own = own_machine_directory() / "policy.toml";
    return access(own.c_str(), F_OK) == 0 ? own : user_config_directory() / "policy.toml";
}

std::vector<std::string> possible_policy_paths() {
    return {with_home("~").value_or("/"), kAdminFile, kAdminDirectory, own_machine_directory() / "policy.toml",
            user_config_directory() / "policy.toml"};
}

std::string own_account_name() { return Accounts::users().name_of(geteuid()); }

PolicyTexts read_policy_texts(const std::function<std::string()>& account_name) {
    PolicyTexts texts{.user_path = user_policy_path(), .has_admin_directory = access(kAdminDirectory, F_OK) == 0};
    read_into(texts, kAdminFile, Author::admin);
    if (texts.has_admin_directory) {
        auto uid = std::to_string(geteuid()), name = account_name();
        if (name == uid)
            read_files_of_all_users(texts);
        else
            read_into(texts, fmt::format("{}/{}.toml", kAdminDirectory, name), Author::admin);
        read_into(texts, fmt::format("{}/{}.toml", kAdminDirectory, uid), Author::admin);
    }
    if (!is_system_service()) read_into(texts, texts.user_path, Author::user);
    return texts;
}

LoadedPolicy policy_from(const PolicyTexts& texts) {
    LoadedPolicy loaded{.user_path = texts.user_path};
    std::optional<Accounts> users;
    for (const auto& file : texts.files) {
        if (file.use != PolicyTexts::Use::unless_user_is_known)
            load(file, texts.resolved_home, loaded);
        else
            refuse_unless_user_is_known(file, users ? *users : users.emplace(Accounts::users()), loaded);
    }
    return loaded;
}

LoadedPolicy load_policy() { return policy_from(read_policy_texts(own_account_name)); }

LoadedPolicy load_policy_from(const std::string& path) {
    PolicyTexts texts{.user_path = path};
    read_into(texts, path, Author::anyone);
    return policy_from(texts);
}

std::vector<std::string> policy_warnings(const Policy& policy) {
    std::vector<std::string> lines;
    for (const auto* layer : policy.layers()) {
        const auto* movers = layer->top.find("movers");
        if (!movers) continue;
        auto groups = Accounts::groups();
        for (const auto& name : movers->words)
            if (!groups.id_of(name))
                lines.push_back(
                    fmt::format(R"({}, column {}: "{}" is ignored: give the name of a group, or a valid gid{})",
                                movers->origin(), movers->column, name, did_you_mean(name, groups.names())));
    }
    return lines;
}

std::vector<uint32_t> mover_groups(const Policy& policy) {
    auto groups = Accounts::groups();
    std::vector<uint32_t> allowed;
    bool is_bounded = false;
    for (const auto* layer : policy.layers()) {
        if (!layer->top.find("movers")) continue;
        std::vector<uint32_t> named;
        for (const auto& name : layer->top.words("movers"))
            if (auto gid = groups.id_of(name); gid && (!is_bounded || std::ranges::count(allowed, *gid)))
                named.push_back(*gid);
        allowed = std::move(named);
        is_bounded = true;
    }
    return allowed;
}

}  // namespace omx
