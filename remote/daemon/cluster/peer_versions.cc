#include "remote/daemon/cluster/peer_versions.h"

namespace omx {

void PeerVersions::receive(const Datagram& datagram, const UdpAddress& from, double now) {
    if (!membership_.find(datagram.sender)) return;
    if (entries_.size() > 2 * membership_.peers().size())
        std::erase_if(entries_, [this](const auto& each) { return !membership_.find(each.first); });
    auto& entry = entries_[datagram.sender];
    if (const auto* note = std::get_if<VersionNote>(&datagram.body)) {
        entry.version = note->version;
        if (note->asks) send_(from, VersionNote{own_, false});
    } else if (entry.version.empty() && now >= entry.next_question) {
        // A daemon before release 0.4 never answers, so the pauses grow.
        entry.next_question = now + entry.pause_s;
        entry.pause_s *= 2;
        send_(from, VersionNote{own_, true});
    }
}

VersionList PeerVersions::list() const {
    VersionList list{{{"", own_}}};
    for (const auto& [id, entry] : entries_)
        if (const auto* peer = membership_.find(id); peer && !entry.version.empty())
            list.nodes.push_back({peer->address.text(), entry.version});
    return list;
}

}  // namespace omx
