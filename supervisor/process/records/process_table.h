// Owns the records of the job's processes and threads. It calls no other component. A record that is removed can no
// longer be found, but stays valid until the event loop's turn is over, and a removed thread counts as ended.
#pragma once
#include <unordered_map>

#include "protocol/base/retired_records.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class ProcessTable : DeputyNames {
public:
    size_t count_away() const;
    Thread* thread(HomeTid);
    Process* process(HomePid);
    Thread& add_thread(Process&, HomeTid, unsigned slot);
    const auto& processes() const { return processes_; }
    const auto& threads() const { return threads_; }
    void remove_thread(Process&, HomeTid);
    // Returns the record that is there already, if any.
    Process& add_process(HomePid pid) {
        return *processes_.emplace(pid, std::make_unique<Process>(pid, agenda_)).first->second;
    }
    // For a task that is new, whatever had its id before.
    Process& replace_process(HomePid);
    // Also removes the threads that it has left.
    void remove_process(HomePid);
    RetiredRecords& retired() { return retired_; }
    // Nobody finds a process or its threads while it is withdrawn.
    std::unique_ptr<Process> withdraw(Process&);
    Process& put_back(std::unique_ptr<Process>);
    Agenda& agenda() { return agenda_; }
    // While the job is saved, no process begins a move, and new programs wait for their place.
    void keep_all_at_home(bool keeps) { keeps_all_at_home_ = keeps; }
    [[nodiscard]] bool keeps_all_at_home() const { return keeps_all_at_home_; }

private:
    Agenda agenda_;
    bool keeps_all_at_home_ = false;
    std::unordered_map<HomePid, std::unique_ptr<Process>> processes_;
    std::unordered_map<HomeTid, Thread*> threads_;
    RetiredRecords retired_;
};

size_t threads_away(const ProcessTable&);

}  // namespace omx
