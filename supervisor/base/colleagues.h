// A job on several nodes has a supervisor for each of them. Each traces the processes that run on its node, and those that have
// come home from there: a node that fails, or lies, reaches no others. What they have in common is here: how much is done on
// each node, and how a process that has just executed a program changes hands (exec_placement.cc).
#pragma once
#include <sys/user.h>

#include <array>
#include <atomic>
#include <functional>
#include <utility>
#include <vector>

#include "protocol/wire/frames.h"
#include "protocol/event/loop.h"
#include "protocol/base/types.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/base/remote_cpu_time.h"
#include "supervisor/base/steering.h"
#include "supervisor/base/run_options.h"

namespace omx {

// A process that hasn't run an instruction of its new program yet.
struct NewProgram {
    HomePid pid;
    user_regs_struct registers{};      // as execve left them
    size_t parent_at = 0;              // who has the process that made it
    CpuTimeUsed used;                  // in all; only with News::used
    RemoteCpuTime::PastExec cpu_time{};
    Steering steering{};
};

class Colleagues {
public:
    // By who starts them all, before the first of them. Number 0 begins with the job's first process.
    static Result<Colleagues> make(size_t nodes);
    Colleagues(Colleagues&&) noexcept;
    ~Colleagues();

    // From here on in each supervisor, with its own copy.
    void become(size_t number) { own_ = number; }
    // All that it needs; others' ends must be closed here, for their closing tells that one is no more.
    std::vector<UniqueFd*> descriptors();

    enum class News : uint8_t {
        look_again,      // one has no process any more: perhaps the job is over
        program,         // this one is yours
        used,            // so much has a child of one of yours, which has ended
        end,             // somebody asks for the job's end: see Detacher::on_asked_to_end
        are_you_done,    // a question: have all your processes ended?
        write_stats,     // likewise, for then all have
        write_stats_so_far,  // likewise: the command exits, and other processes go on
        yes, no,
        taken,           // the program that you have handed over
    };
    // Of a question it says whether the answer is yes; else nobody looks at what it returns.
    using Handler = std::function<bool(News, const NewProgram&)>;
    struct Node {
        std::string name, address;
        unsigned cpus = 0;                                     // that guests may use
    };
    void begin(Loop&, const Node&, Handler);
    // Of the node with that name; empty: none of the job's has it.
    std::string address_of(std::string_view name) const;

    void tell(size_t processes, size_t at_work);
    // All tasks at work on our node, as it says: others than ours count as well.
    void node_says(unsigned at_work);
    void has_arrived() { shared_->each[own_].arriving--; }     // what one has handed to us, and we have told
    // Somebody has processes, we included, or will.
    bool job_goes_on() const;
    // Where a program that is on this node now should begin. Where that isn't here, it waits for a moment until all who have
    // been started can say how much room they have.
    size_t best();
    size_t next() const;                                       // in turn: for tests
    size_t own() const { return own_; }
    pid_t supervisor_of(size_t number) const { return shared_->each[number].supervisor; }
    // False: that one has just ended. The lock (control/handover_lock.h) is kept until it has taken the program.
    bool hand(size_t to, const NewProgram&, UniqueFd lock);
    // What was handed to one who has ended without taking it: nobody holds it.
    std::vector<NewProgram> left_behind() { return std::exchange(left_behind_, {}); }
    void tell_used(const NewProgram& ended) { send(ended.parent_at, {News::used, ended}); }
    void hear();                                               // what has been told until now
    void tell_all(News);
    // Waits for their answers. True: all others say yes.
    bool ask_all(News question);

private:
    struct Entry {
        std::atomic<pid_t> supervisor;
        std::atomic<uint32_t> cpus, processes, at_work, arriving, others_at_work;
        std::array<char, 256> name, address;                   // set before `cpus`; ended by 0
    };
    struct Shared { std::array<Entry, kMostNodes> each; };
    struct Message {
        News news;
        NewProgram program;
        size_t from = 0;
    };
    explicit Colleagues(Shared* shared) : shared_(shared) {}
    bool send(size_t to, const Message&);
    bool on_message();
    void wait_for_all();
    void on_end_of(size_t number);

    Shared* shared_;                                           // mapped by all of them
    std::vector<UniqueFd> in_, out_;                           // by number: where it reads, where others write to it
    size_t own_ = 0;
    bool all_are_there_ = false;
    Loop* loop_ = nullptr;
    Handler handler_;
    struct { unsigned yes = 0, no = 0; } answers_;
    struct Handed { size_t to; NewProgram program; UniqueFd lock; };
    std::vector<Handed> handed_;                               // and not yet taken
    std::vector<NewProgram> left_behind_;
};

}  // namespace omx
