
#include <algorithm>
#include <climits>
#include <csignal>
#include <cstring>
#include <thread>

#include "protocol/base/clocks.h"
#include "protocol/base/descriptor_limit.h"
#include "protocol/base/json.h"
#include "protocol/base/pidfd.h"
#include "protocol/base/words.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/cli/service/spawn.h"
#include "supervisor/cli/status/screen.h"

namespace omx {
namespace {

using Lines = std::vector<std::string>;

constexpr const char* kKeys = "m migrate  h home  b balance  w why  s sort  / filter  x signal  ? help  q quit";
constexpr std::array kHelp{
    "arrows, PgUp, PgDn, Home, End  select a process",
    "Tab  select a node instead; * marks this machine",
    "m    migrate the process, by default to the selected node, and pin it there",
    "h    bring it home and pin it there",
    "b    hand it to the balancer",
    "l    lock or unlock it",
    "w    explain why it is where it is",
    "x    send it a signal",
    "s    sort by pid, CPU, memory, CPU time or place",
    "/    show only the processes with a text in their command line, user or place",
    "g    list the guests on this machine",
    "e    expel them, and block new ones",
    "o    open this machine to guests again",
    "q    quit",
};

// By number or name, with or without SIG, in any case. 0 if there is none.
int signal_named(std::string text) {
    text = lower_case(text);
    if (text.starts_with("sig")) text.erase(0, 3);
    for (int signal = 1; signal < NSIG; signal++)
        if (const char* name = sigabbrev_np(signal);
            text == std::to_string(signal) || (name && text == lower_case(name)))
            return signal;
    return 0;
}

TopSample take_sample() {
    TopSample sample{
        nodes_of_cluster().value_or(std::vector<NodeRow>()), collect_rows(Listing::repeated), {}, monotonic_seconds()};
    mark_stopped(sample.processes);
    add_command_lines(sample.processes);
    sort_nodes(sample.nodes);
    if (auto status = command_node("status")) sample.status = std::move(*status);
    return sample;
}

std::vector<TopLine> wrapped(const Lines& text, size_t width) {
    std::vector<TopLine> rows;
    for (std::string_view line : text) {
        while (!line.empty()) {
            auto blank = line.size() > width ? line.rfind(' ', width) : line.npos;
            auto piece = line.substr(0, blank == line.npos ? width : blank + 1);
            rows.push_back({std::string(piece)});
            line.remove_prefix(piece.size());
        }
    }
    return rows;
}

// The keys and dialogues of the full-screen view.
class TopSession {
public:
    TopSession(const Screen& screen, TopView view) : screen_(screen), view_(std::move(view)) {}

    void run() {
        constexpr double kWhileRunningS = 0.05;
        for (int key = Screen::none; key != 'q' && key != Screen::hang_up;) {
            if (key != Screen::none) on_key(key);
            std::erase_if(running_, [this](auto& command) { return has_finished(command); });
            if (monotonic_seconds() >= next_sample_) refresh();
            draw(message_.empty() ? kKeys : message_);
            key = screen_.read_key(running_.empty() ? next_sample_ - monotonic_seconds() : kWhileRunningS);
        }
    }

private:
    // With many processes it looks less often, so that it stays below 1 % of a CPU.
    void refresh() {
        constexpr double kRestPerWork = 120, kShortestS = 1, kLongestS = 10;
        auto before = std::clock();
        view_.update(take_sample());
        double used_s = static_cast<double>(std::clock() - before) / CLOCKS_PER_SEC;
        next_sample_ = monotonic_seconds() + std::clamp(used_s * kRestPerWork, kShortestS, kLongestS);
    }

    void draw(const std::string& last_line) { screen_.draw(view_.lines(screen_.width(), screen_.height()), last_line); }

    [[nodiscard]] int rows_for(int key) const {
        constexpr int kAll = 1 << 30;
        int page = static_cast<int>(screen_.height() + 1) / 2;
        const std::map<int, int> steps{{Screen::up, -1},         {'k', -1},
                                       {Screen::down, 1},        {'j', 1},
                                       {Screen::page_up, -page}, {Screen::page_down, page},
                                       {Screen::first, -kAll},   {Screen::last, kAll}};
        return steps.contains(key) ? steps.at(key) : 0;
    }

    void on_key(int key) {
        message_.clear();
        view_.move_selection(rows_for(key));
        if (key == '\t') view_.switch_list();
        if (key == '?') page({kHelp.begin(), kHelp.end()});
        if (key == 's') view_.sort_by_next();
        if (key == '/') view_.filter(ask("Show only", ""));
        if (key == 'g') start({"ps", "--guests"});
        if (key == 'o') start({"ctl", "noblock"});
        if (key == 'e' && ask("Expel all guests from this machine? (y/n)", "n").starts_with('y'))
            start({"ctl", "expel"});
        if (const auto* process = view_.process()) steer(*process, key);
    }

    void steer(const PlacedFrame& process, int key) {
        auto pid = std::to_string(process.pid.value);
        if (key == 'h' || key == 'b') start({"migrate", pid, key == 'h' ? "home" : "balance"});
        if (key == 'l') start({process.locked ? "unlock" : "lock", pid});
        if (key == 'w') start({"why", pid});
        if (key == 'x') ask_for_signal(process.pid);
        if (key != 'm') return;
        const auto* node = view_.node();
        auto place = ask(fmt::format("Migrate {} to", pid), node && !node->is_home ? node->name : "home");
        // A node chooses its own name, which might read as another address.
        if (node && !node->is_home && place == node->name) place = node->address;
        if (!place.empty()) start({"migrate", pid, "--to=" + place});
    }

    // The pid could be another process's by the time that the question is answered.
    void ask_for_signal(HomePid pid) {
        const auto process = open_pidfd(pid.value);
        auto answer = ask(fmt::format("Send {} the signal", pid.value), "TERM");
        if (answer.empty()) return;
        if (int signal = signal_named(answer); signal == 0)
            message_ = fmt::format("'{}' is no signal; give a name such as TERM, or a number", printable(answer));
        else if (!send_signal(process.get(), signal))
            message_ = fmt::format("can't signal {}: {}", pid.value, process ? std::strerror(errno) : "it has ended");
        next_sample_ = 0;
    }

    // Escape gives an empty answer.
    std::string ask(const std::string& question, const std::string& usual) {
        for (std::string answer;;) {
            draw(fmt::format("{} [{}]: {}_", question, usual, printable(answer)));
            int key = screen_.read_key(1);
            if (key == Screen::escape || key == Screen::hang_up) return {};
            if (key == '\n') return answer.empty() ? usual : answer;
            if (key == Screen::erase_left && !answer.empty()) answer.pop_back();
            if (key != Screen::erase_left && key >= ' ' && key <= UCHAR_MAX) answer += static_cast<char>(key);
        }
    }

    void page(const Lines& text) {
        for (int key = Screen::none, top = 0; key == Screen::none || rows_for(key) != 0; key = screen_.read_key(1)) {
            auto rows = wrapped(text, screen_.width());
            top = std::clamp(top + rows_for(key), 0,
                             static_cast<int>(rows.size() - std::min(rows.size(), screen_.height())));
            screen_.draw(std::span(rows).subspan(top), "The arrows scroll. Any other key returns.");
        }
    }

    // It runs beside the view, so that a long move does not freeze the screen.
    void start(Lines words) {
        words.insert(words.begin(), "omxsup");
        auto command = CapturedCommand::start({.words = words, .program = "/proc/self/exe"});
        message_ = command ? fmt::format("omxsup {} {} ...", words[1], words[2]) : command.error().what;
        if (command) running_.push_back(std::move(*command));
    }

    bool has_finished(const CapturedCommand& command) {
        const auto outcome = command.take_outcome(false);
        if (!outcome) return false;
        auto output = split(outcome->output);
        for (auto& line : output) line = printable(line);
        std::erase_if(output, [](auto& line) { return line.starts_with("omxsup: waiting for"); });
        bool is_short = output.size() == 1 && output.front().size() <= screen_.width();
        message_ = is_short ? output.front() : "";
        if (!is_short && !output.empty()) page(output);
        next_sample_ = 0;
        return true;
    }

    const Screen& screen_;
    TopView view_;
    std::vector<CapturedCommand> running_;
    std::string message_;
    double next_sample_ = 0;
};

void print_json(TopSample sample) {
    add_versions(sample.nodes);
    auto json = Json::object({{"node", sample.status ? json_of(*sample.status) : Json()},
                              {"nodes", json_of(sample.nodes)},
                              {"processes", json_of(sample.processes)}});
    fmt::print("{}", json.lines());
}

void print_once(TopView view) {
    view.update(take_sample());
    if (view.process()) {
        std::this_thread::sleep_for(std::chrono::milliseconds(500));  // A rate needs two samples.
        view.update(take_sample());
    }
    for (const auto& line : view.lines(80, 0)) fmt::print("{}\n", line.text);
}

}  // namespace

Status run_command(const TopOptions& options) {
    raise_limit_of_files();
    TopView view;
    view.sort_by(options.sort);
    view.filter(options.filter);
    if (options.json)
        print_json(take_sample());
    else if (auto screen = options.once ? nullptr : Screen::open())
        TopSession(*screen, view).run();
    else
        print_once(view);
    return {};
}

}  // namespace omx
