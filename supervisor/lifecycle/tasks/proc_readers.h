// Answers a process at home that reads the stat, statm or status file of a process of its job, or goes on in a text
// that it has begun on a node. It owns the threads that wait for a text. It may call the services.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

class ProcReaders {
public:
    ProcReaders(ProcessTable& table, HomeProcfs& procfs, ProcQueries& queries)
        : table_(table), procfs_(procfs), queries_(queries) {}

    // The thread is stopped at the entry of a call. Returns true if it is resumed from here.
    bool on_call_entry(DeputyThread&, const user_regs_struct&);
    // Keeps the process watched while it is in a text from here, although its usage needs that no longer.
    void finish_texts(DeputyThread&);
    void forget(HomePid);

private:
    struct Read {
        HomePid pid;
        user_regs_struct regs{};
        UniqueFd file;  // It shares its offset with the reader's descriptor.
        ino_t inode = 0;
        ProcPath path;
    };
    void on_text(HomeTid, uint64_t serial, std::optional<std::string>);

    ProcessTable& table_;
    HomeProcfs& procfs_;
    ProcQueries& queries_;

    std::map<uint64_t, Read> reads_;
    uint64_t last_ = 0;
};

}  // namespace omx
