// Reads and writes a daemon's key files where they are served, without waiting for the server. It owns the last
// reading.
#pragma once
#include "remote/daemon/cluster/key_reading.h"
#include "remote/daemon/helpers/file_helper.h"

namespace omx {

bool has_served_keys(const KeyStore&);

class ServedKeys {
public:
    using OnChange = std::function<void(const KeyReading&)>;
    // Only this waits, for the first reading.
    ServedKeys(Loop&, const KeyStore&, OnChange);

    // It has every revocation that was ever read or added, whether or not that is stored yet.
    [[nodiscard]] const KeyReading& last() const { return last_; }
    // Begins a reading, unless one is under way.
    void read_again();
    void add_member(const Admission&, const std::string& address);
    void add_revocations(std::span<const Revocation>);

private:
    void take(KeyReading);

    OnChange on_change_;
    KeyReading last_;
    FileHelper reader_, writer_;  // A writer may wait for a lock, which must delay no reading.
};

}  // namespace omx
