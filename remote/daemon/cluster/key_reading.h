// One reading of the key files that change while a node runs. A node whose files are served goes by the last one.
#pragma once
#include "protocol/security/key_store.h"

namespace omx {

struct KeyReading {
    std::vector<Revocation> revocations;
    std::vector<std::string> addresses;
    std::string revocations_error, addresses_error;  // Empty if the file could be read.

    static KeyReading of(const KeyStore& store) {
        KeyReading reading;
        auto take = [](auto read, auto& value, std::string& error) {
            if (read)
                value = std::move(*read);
            else
                error = read.error().what;
        };
        take(store.revocations(), reading.revocations, reading.revocations_error);
        take(store.addresses(), reading.addresses, reading.addresses_error);
        return reading;
    }
};

// The gate's view of those files: the files themselves until it is given a reading, and then the last reading.
class KeyView {
public:
    explicit KeyView(KeyStore store) : store_(std::move(store)) {}

    void go_by(KeyReading reading) { last_ = std::move(reading); }
    [[nodiscard]] Result<std::vector<Revocation>> revocations() const {
        if (!last_) return store_.revocations();
        if (!last_->revocations_error.empty()) return fail(last_->revocations_error);
        return last_->revocations;
    }
    [[nodiscard]] Result<std::vector<std::string>> addresses() const {
        if (!last_) return store_.addresses();
        if (!last_->addresses_error.empty()) return fail(last_->addresses_error);
        return last_->addresses;
    }

private:
    KeyStore store_;
    std::optional<KeyReading> last_;
};

}  // namespace omx
