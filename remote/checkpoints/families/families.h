// Lets arriving forks of one parent share their pages (docs/internals/families.md). The members of a family take turns:
// each one's stub is replaced by a fork of the family's base, and becomes the next base if it has received much. This
// owns the bases and the turns. It calls higher layers only through its hooks.
#pragma once
#include <list>
#include <map>

#include "protocol/event/alarm.h"
#include "remote/checkpoints/families/base_stub.h"
#include "remote/checkpoints/families/stub_layout.h"
#include "remote/process/records/guest.h"

namespace omx {

class Families {
public:
    struct Hooks {
        std::function<bool()> is_kernel_cloning;
        // The stub has been reaped, and no other could take its place.
        std::function<void(HomePid)> on_stub_lost;
        // For the other processes that are no guests.
        std::function<void(pid_t)> vacate;
    };
    Families(const WorkerSetup&, Loop&, Link&, Guests&, Hooks);

    // The process has a stub and rooms. It gets no turn before `on_files_present`.
    void expect(const GuestProcess&, const Family&);
    void on_files_present(HomePid);
    void forget(HomePid);
    // Its stub must get no answer for now. It asks again afterwards.
    [[nodiscard]] bool holds_stub(const GuestProcess&) const;
    // These three serve processes without a family too.
    std::vector<MemoryCall> calls_for_rooms(const GuestProcess&);
    bool write_ahead(GuestProcess&, const PagesFrame&);
    // What is known of the staged pages of its stub, or null.
    std::shared_ptr<PageDigests> take_digests(HomePid);

    // In every turn of the loop.
    void tend();
    // Must precede each choice of an id for a guest.
    void vacate(const NewIds&);
    // Returns false if there was none.
    bool drop_bases() { return !std::exchange(bases_, {}).empty(); }

private:
    using Clock = std::chrono::steady_clock;
    struct Base {
        std::shared_ptr<PidNamespace> pid_namespace;  // Its forks are in this one too.
        std::unique_ptr<BaseStub> stub;
        StubLayout layout;
        Clock::time_point used;
        DigestSeed seed{};
        std::shared_ptr<PageDigests> digests;
    };
    enum class Step : uint8_t { awaits_files, awaits_turn, receives, has_received, done };
    struct Member {
        HomePid pid;
        Family family;
        Step step = Step::awaits_files;
        StubLayout layout;
        std::shared_ptr<PageDigests> digests;  // Of its base.
        uint64_t received_bytes = 0;
        Clock::time_point heard;
    };

    Member* find(HomePid);
    [[nodiscard]] const Member* find(HomePid) const;
    [[nodiscard]] bool is_turn_taken(uint64_t lineage) const;
    bool begin_turn(Member&, GuestProcess&);
    void end_turn(Member&, GuestProcess&);
    std::optional<HomePid> id_for_base();
    void look();

    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    Hooks hooks_;
    std::map<uint64_t, Base> bases_;  // By lineage.
    std::list<Member> members_;       // In the order of their turns.
    Alarm next_look_{loop_, [this] { look(); }};
};

}  // namespace omx
