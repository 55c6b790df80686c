#include "supervisor/base/slow_io/served_settings.h"

#include <algorithm>
#include <thread>

#include "loader/os/local_files.h"
#include "protocol/cluster/system_service.h"
#include "supervisor/base/slow_io/file_threads.h"
#include "supervisor/base/slow_io/settings_snapshot.h"

namespace omx {
namespace {

ClusterKeys read_member_keys() {
    auto store = KeyStore::of_user();
    if (!store.is_member()) return {.directory = store.directory()};
    return {store.directory(), store.identity(), store.revocations(), store.addresses()};
}

class ServedSettings {
public:
    static ServedSettings& of_this_process() {
        static ServedSettings settings;
        return settings;
    }

    void read_before_tracing() {
        is_supervisor_ = true;
        if (!is_inherited_ && are_served()) adopt({read_policy_texts(own_account_name), read_member_keys()});
    }

    void inherit(View bytes) {
        auto snapshot = SettingsSnapshot::decode(bytes);
        if (!snapshot) return;
        is_inherited_ = are_served_ = true;
        adopt(std::move(*snapshot));
    }

    [[nodiscard]] Bytes snapshot() const {
        return texts_ && keys_ ? SettingsSnapshot{*texts_, *keys_}.encode() : Bytes();
    }

    // Once they are, they stay so: an automounter may take the mount away, and a lookup would wait for the next one.
    bool are_served() {
        if (!is_supervisor_ || are_served_) return are_served_;
        auto paths = possible_policy_paths();
        paths.insert(paths.end(), local_policy_files_.begin(), local_policy_files_.end());
        for (const auto& directory : {user_config_directory(), own_machine_directory()})
            for (const char* name : {"member.key", "revoked", "addresses"}) paths.push_back(directory / name);
        return are_served_ = !std::ranges::all_of(paths, is_local_path);
    }

    void follow() {
        if (are_served_ && std::exchange(follower_, getpid()) != getpid()) read_again();
    }

    LoadedPolicy policy() {
        if (!are_served()) {
            auto loaded = load_policy();
            local_policy_files_ = loaded.files;
            return loaded;
        }
        follow();
        return texts_ ? policy_from(*texts_) : LoadedPolicy{.mistake = std::string(kNotReadYet)};
    }

    // Only if they are served.
    ClusterKeys keys() {
        follow();
        return keys_.value_or(ClusterKeys{.identity = Result<MemberIdentity>(fail(std::string(kNotReadYet)))});
    }

    void remember_address(const std::string& address) {
        if (!keys_ || !keys_->addresses || std::ranges::count(*keys_->addresses, address)) return;
        keys_->addresses->push_back(address);
        FileThreads::of_this_process().run(kSettingsReader, [store = KeyStore(keys_->directory), address] {
            std::ignore = store.add_address(address);
        });
    }

    [[nodiscard]] bool is_following() const { return follower_ != 0; }

private:
    static constexpr std::string_view kNotReadYet =
        "a file server has been mounted over omxsup's settings since the job began; start the job again";

    void adopt(SettingsSnapshot snapshot) {
        has_admin_directory_ = snapshot.texts.has_admin_directory;
        assume_own_member_key(snapshot.keys.identity.has_value());
        texts_ = std::move(snapshot.texts);
        keys_ = std::move(snapshot.keys);
    }

    // The thread neither parses a policy nor makes a key, because these fork or take locks that a fork would copy.
    void read_again() {
        auto reading = std::make_shared<SettingsSnapshot>();
        auto name = has_admin_directory_ ? own_account_name() : "";
        auto read = [reading, name] {
            std::this_thread::sleep_for(std::chrono::seconds(1));
            reading->texts = read_policy_texts([&] { return name; });
            auto store = KeyStore::of_user();
            reading->keys = {
                .directory = store.directory(), .revocations = store.revocations(), .addresses = store.addresses()};
        };
        auto publish = [this, reading, has_name = !name.empty()] {
            has_admin_directory_ = reading->texts.has_admin_directory;
            if (has_name || !has_admin_directory_) texts_ = std::move(reading->texts);
            reading->keys.identity = keys().identity;
            keys_ = std::move(reading->keys);
            read_again();
        };
        if (!FileThreads::of_this_process().run(kSettingsReader, read, publish)) follower_ = -1;
    }

    bool is_supervisor_ = false, are_served_ = false, is_inherited_ = false, has_admin_directory_ = false;
    pid_t follower_ = 0;
    std::vector<std::string> local_policy_files_;  // One may be a link to a served file.
    std::optional<PolicyTexts> texts_;
    std::optional<ClusterKeys> keys_;
};

}  // namespace

void read_settings_before_tracing() { ServedSettings::of_this_process().read_before_tracing(); }

Bytes served_settings_snapshot() { return ServedSettings::of_this_process().snapshot(); }

void inherit_served_settings(View snapshot) { ServedSettings::of_this_process().inherit(snapshot); }

void follow_served_settings() { ServedSettings::of_this_process().follow(); }

LoadedPolicy current_policy() { return ServedSettings::of_this_process().policy(); }

ClusterKeys current_keys() {
    auto& settings = ServedSettings::of_this_process();
    return settings.are_served() ? settings.keys() : read_member_keys();
}

Result<std::vector<Revocation>> current_revocations() {
    auto& settings = ServedSettings::of_this_process();
    return settings.are_served() ? settings.keys().revocations : KeyStore::of_user().revocations();
}

void remember_member_address(const ClusterKeys& keys, const std::string& address) {
    if (auto& settings = ServedSettings::of_this_process(); settings.is_following())
        settings.remember_address(address);
    else
        std::ignore = KeyStore(keys.directory).add_address(address);
}

}  // namespace omx
