// The destination's side of a pre-copy: the rooms in a deputy at home, or in a stub on a node. Those that hold pages of
// the process's family are in the staging area.
#pragma once
#include "loader/pages/page_offer.h"
#include "loader/pages/rooms.h"

namespace omx {

class ArrivingRooms {
public:
    // The source may send pages once the rooms are `ready`.
    enum class Stage : uint8_t { wanted, mapping, offering, ready, refused };
    // `may_fork`: the deputy or stub may fork meanwhile, and its child must not get the rooms. `answer` is called at
    // most once, when they are ready or refused.
    ArrivingRooms(ExpectFrame expect, bool may_fork, std::function<void(bool are_ready)> answer)
        : expect_(std::move(expect)), may_fork_(may_fork), answer_(std::move(answer)) {}

    // Returns the calls that map the rooms which are not staged.
    std::vector<MemoryCall> map(Staging);
    // Those calls have succeeded. Without staged rooms, that makes them ready.
    void offer(HomeTid, std::shared_ptr<PageDigests> known = {});
    // True as long as it is `offering`.
    bool send_digests(Link&);
    // Keeps the source from giving up before the rooms are ready.
    void ask_to_wait(Link&) const;
    void refuse() { decide(Stage::refused); }
    // The source waits for no answer any more. Rooms that are ready stay so.
    void stop_preparing();

    // Calls `write` for each part, with the address at which the deputy or stub has it.
    bool write(const PagesFrame&, const std::function<bool(uint64_t, View)>& write) const;
    // Plans how the rooms become the regions of the image. What it unstages is removed from `in_place`.
    Result<Unstaging> unstage(std::span<const Region>, Ranges& in_place) const;

    [[nodiscard]] Stage stage() const { return stage_; }
    [[nodiscard]] bool are_awaiting_calls() const { return stage_ <= Stage::mapping; }
    [[nodiscard]] const std::vector<Room>& all() const { return expect_.rooms; }
    [[nodiscard]] std::vector<Room> unstaged() const;
    [[nodiscard]] bool are_ready_for(std::span<const AddressRange> pieces = {}) const {
        return stage_ == Stage::ready && lie_in(all(), pieces);
    }

private:
    void decide(Stage);

    ExpectFrame expect_;
    bool may_fork_;
    std::function<void(bool)> answer_;
    Stage stage_ = Stage::wanted;
    Staging staging_;
    std::optional<PageOffer> offer_;
};

}  // namespace omx
