#include "remote/forwarding/island/fast_path.h"

#include <sys/mman.h>

#include <csignal>

#include "loader/restore/restore.h"
#include "remote/files/cache/metadata_cache.h"
#include "remote/forwarding/island/site_rewriting.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

Status FastPath::prepare() {
    if (setup_.lanes == "off") return {};
    island_code_ = OMX_VALUE(island_file());
    island_news_.reset(memfd_create("omxsup-news", MFD_CLOEXEC));
    if (!island_news_ || ftruncate(island_news_.get(), sizeof(omx_news)) < 0) return fail_errno("memfd_create");
    void* p = mmap(nullptr, sizeof(omx_news), PROT_READ | PROT_WRITE, MAP_SHARED, island_news_.get(), 0);
    if (p == MAP_FAILED) return fail_errno("mmap");
    news_ = static_cast<omx_news*>(p);
    metadata_.board() = NameBoard(news_);
    return {};
}

// Rewriting a site costs as much as a dozen notifications, and more for each thread that has to stop.
void FastPath::heat_site(Thread& t) {
    constexpr size_t kCallsPerThread = 12;
    auto& p = *t.process;
    auto site = t.call_site - 2;
    if (is_on_island(site)) return;
    auto& heat = p.island.heat[site];
    if (heat == GuestIsland::kNever || ++heat < (setup_.lanes == "always" ? 1 : kCallsPerThread * p.threads.size())) return;
    heat = 0;
    t.site_to_rewrite = site;
    interrupt(t);
}

// Our interrupt has stopped it.
void FastPath::on_stop(Thread& t) {
    if (auto site = std::exchange(t.site_to_rewrite, 0)) rewrite_site(guests_, t, site);
}

void FastPath::join(GuestRegistry& registry) {
    registry.add({.forget = [](Process& p, ProgramEnd end) {
        if (end != ProgramEnd::exec) return;
        p.island = {};
        p.alone = true;
        p.may_share = false;
    }});
}

}  // namespace omx
