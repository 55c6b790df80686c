#include "supervisor/cli/service/node_change.h"

#include "protocol/cluster/daemon_socket.h"

namespace omx {
namespace {

Result<std::string> start_own_node(const KeyStore& store, ServiceKind kind) {
    auto own = OMX_VALUE(store.identity());
    auto revocations = OMX_VALUE(store.revocations());
    if (is_revoked(revocations, own.admission.member)) return fail(kNodeIsRemoved);
    // A node that is just exiting still listens.
    auto status = node_is_running() ? command_node("status") : fail("");
    if (status) return "runs already";
    if (node_is_running()) return std::unexpected(status.error());
    auto runs = resume_node_service(kind);
    return runs ? "is started. Its node runs " + *runs : runs;
}

Result<std::string> stop_own_node(NodeDrain& drain, StuckGuests stuck, const OnProgress& on_progress) {
    if (!node_is_running()) return kIsStoppedAlready;
    OMX_TRY(drain.stop_node(stuck, on_progress, [] { return Status(); }));
    return kIsStopped;
}

// systemd may kill this process with the node, so the keys go first. The node may store what it hears until it ends.
Result<std::string> end_membership(NodeDrain& drain, const KeyStore& store, ServiceKind kind, StuckGuests stuck,
                                   const OnProgress& on_progress) {
    auto leave = [&]() -> Status {
        remove_node_unit(kind);
        OMX_TRY(delete_keys(store, kind));
        return on_progress(kKeysAreDeleted), Status();
    };
    OMX_TRY(drain.stop_node(stuck, on_progress, leave));
    OMX_TRY(delete_keys(store, kind));
    return kHasLeft;
}

}  // namespace

Result<std::string> change_node(const KeyStore& store, ServiceKind kind, NodeChange change,
                                const OnProgress& on_progress) {
    switch (change.action) {
        case NodeChange::Action::start:
            return start_own_node(store, kind);
        case NodeChange::Action::stop:
            return keeping_switches([&](NodeDrain& drain) { return stop_own_node(drain, change.stuck, on_progress); });
        case NodeChange::Action::leave:
            return keeping_switches(
                [&](NodeDrain& drain) { return end_membership(drain, store, kind, change.stuck, on_progress); });
    }
    return fail("the request makes no sense");
}

Status delete_keys(const KeyStore& store, ServiceKind kind) {
    OMX_TRY(store.remove_all());
    // It must not fall back on the key of a machine with the same home directory.
    return kind == ServiceKind::personal && KeyStore::of_user().is_member() ? store.claim() : Status();
}

}  // namespace omx
