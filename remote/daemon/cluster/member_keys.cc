#include "remote/daemon/cluster/member_keys.h"

#include <ranges>

#include "protocol/transport/link.h"
#include "remote/base/node_log.h"

namespace omx {

namespace {

// Gossip finds the other members.
constexpr size_t kSeedsAtOnce = 8;

// Names are left out, because the daemon must not wait for a name service.
std::optional<UdpAddress> numeric_address(const std::string& text) {
    auto address = Address::parse(text);
    auto endpoint =
        address && !address->host.contains('%') ? numeric_endpoint(address->host, address->port) : std::nullopt;
    return endpoint ? std::optional(UdpAddress::of(*endpoint)) : std::nullopt;
}

void log_failure(const Status& done) {
    if (!done) node_log(done.error().what);
}

}  // namespace

MemberKeys::MemberKeys(KeyStore store, GossipKeys keys, Hooks hooks)
    : store_(std::move(store)),
      hooks_(std::move(hooks)),
      own_{keys.credential.admission.member, keys.credential.admission.name, "", true},
      seal_(std::move(keys.key), std::move(keys.credential), keys.cluster,
            {hooks_.send, std::bind_front(&MemberKeys::on_met, this), [this](auto news) {
                 if (served_) return served_->add_revocations(news), on_revocations(news);
                 on_revocations(news);
                 log_failure(store_.add_revocations(news));
             }}) {}

Status MemberKeys::follow_served_files(Loop& loop, const ServedKeys::OnChange& read) {
    served_.emplace(loop, store_, [this, read](const KeyReading& reading) {
        read(reading);
        log_failure(take(reading));
    });
    read(served_->last());
    return take(served_->last());
}

Status MemberKeys::refresh() {
    if (served_) return served_->read_again(), Status();
    // A file system's times are coarse, so a recent stamp may stand for several changes.
    auto stamp = store_.stamp();
    bool is_recent = std::chrono::abs(std::filesystem::file_time_type::clock::now() - stamp) < std::chrono::seconds(3);
    if (std::exchange(stamp_, stamp) == stamp && !is_recent) return {};
    return take(KeyReading::of(store_));
}

Status MemberKeys::take(const KeyReading& reading) {
    OMX_TRY(reading.revocations_status);
    const auto addresses = OMX_VALUE(reading.addresses);
    seal_.add_revocations(reading.revocations);
    on_revocations(reading.revocations);
    size_t seeds = 0;
    for (const auto& text : addresses | std::views::reverse) {
        if (!addresses_.insert(text).second || seeds == kSeedsAtOnce) continue;
        if (auto address = numeric_address(text)) hooks_.add_seed(*address), seeds++;
    }
    return {};
}

MemberList MemberKeys::members() const {
    MemberList list{{own_}};
    for (const auto& [key, row] : met_)
        if (!revoked_.contains(key)) list.members.push_back(row);
    return list;
}

bool MemberKeys::has_removed_member_at(const std::string& address) const {
    auto met = last_met_at_.find(address);
    return met != last_met_at_.end() && revoked_.contains(met->second);
}

void MemberKeys::on_met(const Admission& member, const UdpAddress& at) {
    last_met_at_[at.text()] = member.member;
    if (member.member != own_.key) met_[member.member] = {member.member, member.name, at.text()};
    addresses_.insert(at.text());
    if (served_) return served_->add_member(member, at.text());
    log_failure(store_.add_member(member));
    log_failure(store_.add_address(at.text()));
}

void MemberKeys::on_revocations(std::span<const Revocation> revocations) {
    for (const auto& revocation : revocations) {
        if (!revoked_.insert(revocation.member).second) continue;
        if (revocation.member == own_.key)
            node_log("this machine has been removed from its cluster; `omxsup cluster leave` deletes its keys");
        else
            hooks_.revoked(revocation.member);
    }
}

}  // namespace omx
