#include "remote/daemon/admin/policy_source.h"

namespace omx {

PolicySource::PolicySource(Loop& loop) {
    auto paths = possible_policy_paths();
    for (const auto& file : read_policy_texts(own_account_name).files) paths.push_back(file.path);
    if (any_is_served(paths))
        reader_.emplace(loop, [](View) { return to_bytes<codec::Local>(read_policy_texts(own_account_name)); });
}

void PolicySource::read(std::function<void(const LoadedPolicy&)> then) {
    if (!reader_) return then(load_policy());
    reader_->ask(Bytes(1), [then = std::move(then)](const Result<Bytes>& answer) {
        auto texts = answer ? from_bytes<PolicyTexts, codec::Local>(*answer) : std::nullopt;
        if (texts) return then(policy_from(*texts));
        LoadedPolicy unread{.mistake =
                                answer ? "the policy's reader has sent a malformed answer" : answer.error().what};
        unread.policy.mistake = unread.mistake;
        then(unread);
    });
}

}  // namespace omx
