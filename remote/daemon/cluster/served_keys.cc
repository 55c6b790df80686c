#include "remote/daemon/cluster/served_keys.h"

#include "protocol/security/gossip_seal.h"
#include "remote/base/node_log.h"

namespace omx {

namespace {

struct MetMember {
    Admission admission;
    std::string address;
};
using KeyAddition = std::variant<MetMember, std::vector<Revocation>>;

Status store_addition(const KeyStore& store, const KeyAddition& addition) {
    const auto* met = std::get_if<MetMember>(&addition);
    if (!met) return store.add_revocations(std::get<std::vector<Revocation>>(addition));
    auto member = store.add_member(met->admission), address = store.add_address(met->address);
    return member ? address : member;
}

void log_unstored(const Result<Bytes>& answer) {
    if (!answer) return node_log(answer.error().what);
    auto stored = from_bytes<Status>(*answer).value_or(fail("the keys' writer has sent a malformed answer"));
    if (!stored) node_log(stored.error().what);
}

}  // namespace

bool has_served_keys(const KeyStore& store) {
    std::vector<std::string> paths;
    for (const char* name : {"member.key", "members", "revoked", "addresses"})
        paths.push_back(store.directory() / name);
    return any_is_served(paths);
}

ServedKeys::ServedKeys(Loop& loop, const KeyStore& store, OnChange on_change)
    : on_change_(std::move(on_change)),
      last_(KeyReading::of(store)),
      reader_(loop, [store](View) { return to_bytes(KeyReading::of(store)); }),
      writer_(loop, [store](View request) {
          auto addition = from_bytes<KeyAddition>(request);
          return to_bytes(addition ? store_addition(store, *addition) : fail("can't store what gossip has brought"));
      }) {}

// Not by KeyStore::stamp, because a client may cache a directory's times for longer than a revocation can wait.
void ServedKeys::read_again() {
    if (reader_.unanswered() > 0) return;
    reader_.ask(Bytes(1), [this](const Result<Bytes>& answer) {
        auto error = answer ? "the file of members' addresses is damaged; remove it" : answer.error().what;
        auto reading = answer ? from_bytes<KeyReading>(*answer) : std::nullopt;
        take(reading.value_or(KeyReading{.revocations_status = fail(error), .addresses = fail(error)}));
    });
}

void ServedKeys::add_member(const Admission& member, const std::string& address) {
    if (writer_.unanswered() < GossipSeal::kMaxPeers)
        writer_.ask(to_bytes(KeyAddition(MetMember{member, address})), log_unstored);
}

void ServedKeys::add_revocations(std::span<const Revocation> news) {
    std::vector added(news.begin(), news.end());
    auto reading = last_;
    reading.revocations = added;
    take(std::move(reading));
    writer_.ask(to_bytes(KeyAddition(std::move(added))), log_unstored);
}

void ServedKeys::take(KeyReading reading) {
    auto read = std::exchange(reading.revocations, last_.revocations);
    for (const auto& each : read)
        if (!is_revoked(reading.revocations, each.member)) reading.revocations.push_back(each);
    if (to_bytes(reading) == to_bytes(last_)) return;
    last_ = std::move(reading);
    on_change_(last_);
}

}  // namespace omx
