#include "remote/daemon/admin/policy_source.h"

namespace omx {
namespace {

// Not by OMX_FIELDS, which shortens texts.
Bytes packed_texts(const PolicyTexts& texts) {
    Bytes bytes;
    Writer out(bytes);
    out.text(texts.user_path);
    out.text(texts.resolved_home);
    for (const auto& [use, path, text, status] : texts.files) {
        out.put(use);
        out.text(path);
        out.text(text);
        out.text(status ? "" : status.error().what);
        out.put(status ? 0 : status.error().code);
    }
    return bytes;
}

PolicyTexts unpacked_texts(View bytes) {
    Reader in(bytes);
    PolicyTexts texts{.user_path = in.text(), .resolved_home = in.text()};
    while (in.ok() && in.left() > 0) {
        PolicyTexts::File file{in.get<PolicyTexts::Use>(), in.text(), in.text(), {}};
        if (Error error{in.text(), in.get<int>()}; !error.what.empty()) file.status = std::unexpected(error);
        texts.files.push_back(std::move(file));
    }
    return texts;
}

}  // namespace

PolicySource::PolicySource(Loop& loop) {
    auto paths = possible_policy_paths();
    for (const auto& file : read_policy_texts(own_account_name).files) paths.push_back(file.path);
    if (any_is_served(paths))
        reader_.emplace(loop, [](View) { return packed_texts(read_policy_texts(own_account_name)); });
}

void PolicySource::read(std::function<void(const LoadedPolicy&)> then) {
    if (!reader_) return then(load_policy());
    reader_->ask(Bytes(1), [then = std::move(then)](const Result<Bytes>& answer) {
        if (answer) return then(policy_from(unpacked_texts(*answer)));
        LoadedPolicy unread{.mistake = answer.error().what};
        unread.policy.mistake = unread.mistake;
        then(unread);
    });
}

}  // namespace omx
