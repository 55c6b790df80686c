// What `omxsup top` shows, as lines of text. It owns the latest sample and the selection, and does no I/O.
#pragma once
#include "protocol/cluster/daemon_messages.h"
#include "supervisor/cli/status/process_rows.h"

namespace omx {

struct TopSample {
    std::vector<NodeRow> nodes;
    PsRows processes;
    std::optional<NodeStatus> status;  // Of this machine's node.
    double time = 0;
};

struct TopLine {
    enum class Style { plain, heading, selected, dim };
    std::string text;
    Style style = Style::plain;
};

class TopView {
public:
    static constexpr std::array<std::string_view, 5> kOrders{"pid", "cpu", "memory", "time", "place"};

    void update(TopSample);
    // With a height of 0 it has all rows.
    [[nodiscard]] std::vector<TopLine> lines(size_t width, size_t height) const;

    void move_selection(int rows);
    void switch_list() { is_on_nodes_ = !is_on_nodes_; }
    // One of kOrders.
    void sort_by(std::string_view order);
    void sort_by_next();
    // Shows only the processes that have this text in their command line, user or place, in any case.
    void filter(std::string_view text);
    // Both are null if their list is empty.
    [[nodiscard]] const PlacedFrame* process() const;
    [[nodiscard]] const NodeRow* node() const;

private:
    [[nodiscard]] std::string summary() const;
    [[nodiscard]] std::string process_line(const PsRow&, size_t name_width, bool is_narrow) const;
    [[nodiscard]] std::string command_of(const PsRow&) const;
    [[nodiscard]] size_t name_width(size_t width) const;
    void arrange(HomePid selected);
    [[nodiscard]] HomePid selected() const { return shown_.empty() ? HomePid() : shown_[process_]; }

    TopSample sample_;
    std::map<HomePid, double> cpu_percent_;
    std::vector<HomePid> shown_;
    std::string filter_;
    size_t order_ = 0, process_ = 0, node_ = 0;
    bool is_on_nodes_ = false;
};

}  // namespace omx
