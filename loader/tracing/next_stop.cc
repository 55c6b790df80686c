#include "loader/tracing/next_stop.h"
#include "loader/os/task_status.h"
#include <cerrno>
#include <map>
#include <sched.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

namespace omx {
namespace {

// Of traced ones WEXITED tells stops, too. si_pid 0: none yet.
std::optional<siginfo_t> news(idtype_t of, HomeTid tid, int flags) {
    siginfo_t info{};
    while (waitid(of, static_cast<id_t>(tid.value), &info, WEXITED | WNOWAIT | __WALL | flags) < 0)
        if (errno != EINTR) return std::nullopt;
    return info;
}

// If it ends unheard, other threads of it have news.
std::optional<siginfo_t> news_of_main_thread(HomeTid tid) {
    constexpr unsigned kLooks = 8, kRestUs = 20;
    for (unsigned looks = 0;; looks++) {
        if (auto its = news(P_PID, tid, WNOHANG); !its || its->si_pid) return its;
        if (looks > kLooks && TaskStatus(tid).has_ended()) return std::nullopt;
        if (looks > 0) looks > kLooks ? usleep(kRestUs) : sched_yield();
        if (auto any = news(P_ALL, {}, 0); !any || any->si_pid == tid.value) return any;
    }
}

}  // namespace

static std::map<HomeTid, int>& put_back_stops() {
    static std::map<HomeTid, int> stops;
    return stops;
}

void put_back_stop(HomeTid tid, int status) { put_back_stops()[tid] = status; }

bool has_put_back_stop(HomeTid tid) { return put_back_stops().contains(tid); }

std::optional<int> take_put_back_stop(HomeTid tid) {
    auto stop = put_back_stops().extract(tid);
    return stop ? std::optional(stop.mapped()) : std::nullopt;
}

std::optional<int> await_stop(HomeTid tid) {
    if (has_put_back_stop(tid)) return put_back_stops().at(tid);
    bool is_main = syscall(SYS_tgkill, tid.value, tid.value, 0) == 0 || errno != ESRCH;
    auto info = is_main ? news_of_main_thread(tid) : news(P_PID, tid, 0);
    if (!info || (info->si_code != CLD_TRAPPED && info->si_code != CLD_STOPPED)) return std::nullopt;
    return W_STOPCODE(info->si_status);
}

// Without WEXITED: it may be killed in between.
std::optional<int> take_stop(HomeTid tid) {
    if (has_put_back_stop(tid)) return take_put_back_stop(tid);
    while (await_stop(tid)) {
        siginfo_t info{};
        waitid(P_PID, static_cast<id_t>(tid.value), &info, WSTOPPED | WNOHANG | __WALL);
        if (info.si_pid) return W_STOPCODE(info.si_status);
    }
    return std::nullopt;
}

}  // namespace omx
