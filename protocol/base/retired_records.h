// Keeps records that have been removed from their table until the event loop's turn is over. A function that holds a
// reference to one can therefore finish, whatever the functions that it has called have removed.
#pragma once
#include <memory>
#include <vector>

namespace omx {

class RetiredRecords {
public:
    template <class Record>
    void add(std::unique_ptr<Record> record) {
        if (record) records_.emplace_back(std::move(record));
    }
    // Only the event loop calls this, and only between two events.
    void free() { records_.clear(); }

private:
    std::vector<std::shared_ptr<void>> records_;
};

}  // namespace omx
