// One reading of the key files that change while a node runs. A node whose files are served goes by the last one.
#pragma once
#include "protocol/security/key_store.h"

namespace omx {

struct KeyReading {
    std::vector<Revocation> revocations;  // No Result, since those that are known still count after a failure.
    Status revocations_status;
    Result<std::vector<std::string>> addresses;

    static KeyReading of(const KeyStore& store) {
        auto read = store.revocations();
        if (!read) return {{}, std::unexpected(read.error()), store.addresses()};
        return {std::move(*read), {}, store.addresses()};
    }
};

// The gate's view of those files: the files themselves until it is given a reading, and then the last reading.
class KeyView {
public:
    explicit KeyView(KeyStore store) : store_(std::move(store)) {}

    void go_by(KeyReading reading) { last_ = std::move(reading); }
    [[nodiscard]] Result<std::vector<Revocation>> revocations() const {
        if (!last_) return store_.revocations();
        OMX_TRY(last_->revocations_status);
        return last_->revocations;
    }
    [[nodiscard]] Result<std::vector<std::string>> addresses() const {
        return last_ ? last_->addresses : store_.addresses();
    }

private:
    KeyStore store_;
    std::optional<KeyReading> last_;
};

}  // namespace omx
