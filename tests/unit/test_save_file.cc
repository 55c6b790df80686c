#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <set>

#include "loader/image/image_check.h"
#include "protocol/security/hex.h"
#include "supervisor/saving/file/fresh_pids.h"
#include "supervisor/saving/file/save_writer.h"
#include "supervisor/saving/file/tree_plan.h"
#include "tests/unit/filled_message.h"
#include "tests/unit/recording.h"
#include "tests/unit/small_save.h"

using namespace omx;

namespace {

class SaveFixture {
public:
    SaveFixture() { REQUIRE(mkdtemp(directory_.data())); }
    ~SaveFixture() { std::filesystem::remove_all(directory_); }
    SaveFixture(const SaveFixture&) = delete;
    SaveFixture& operator=(const SaveFixture&) = delete;

    [[nodiscard]] std::string path() const { return directory_ + "/job.omx"; }
    [[nodiscard]] std::string content() const {
        std::ifstream file(path());
        return {std::istreambuf_iterator<char>(file), {}};
    }
    void replace(const std::string& bytes) const {
        std::ofstream(path()) << bytes;
        chmod(path().c_str(), S_IRUSR | S_IWUSR);
    }

    // Each letter fills one page of the first process. Returns the bytes written.
    uint64_t save(std::string_view letters, bool commits = true) const {
        auto job = small_saved_job();
        auto writer = SaveWriter::open(path(), job.id).value();
        Bytes pages;
        for (char letter : letters)
            pages.insert(pages.end(), kPage, static_cast<std::byte>(letter == '0' ? 0 : letter));
        REQUIRE(writer->add(job.processes[0].pages, 0x400000, pages, SaveWriter::Zeroes::skipped));
        if (commits) REQUIRE(writer->commit(job));
        return writer->written_bytes();
    }

    // The letters, or why the file is refused.
    [[nodiscard]] std::string letters() const {
        auto reader = SaveReader::open(path());
        if (!reader) return reader.error().what;
        std::string letters;
        TransferMeter meter;
        auto read = reader->read_pages(reader->job().processes[0].pages, meter, [&](uint64_t at, View pages) {
            letters.resize((at - 0x400000) / kPage, '0');
            for (size_t i = 0; i < pages.size(); i += kPage) letters += static_cast<char>(pages[i]);
            return Status();
        });
        return read ? letters : read.error().what;
    }

private:
    std::string directory_ = std::filesystem::temp_directory_path() / "omxsup-save-XXXXXX";
};

// Follows the kernel's rules for sessions and groups, and returns what each process ends up with.
std::map<pid_t, std::pair<pid_t, pid_t>> groups_and_sessions(const SavedJob& job) {
    auto plan = plan_tree(job).value();
    pid_t session = plan.stand_in_leads_session ? plan.stand_in : job.outer_session;
    std::pair first(plan.stand_in_leads_session || plan.stand_in_leads_group ? plan.stand_in : 0, session);
    std::map<pid_t, std::pair<pid_t, pid_t>> ids{{plan.stand_in, first}, {plan.seed, first}};
    for (auto [kind, actor, id] : plan.steps) {
        auto& own = ids.at(actor);
        auto is_in_group = [&, id = id](const auto& each) { return each.second == std::pair(id, own.second); };
        if (kind == TreeStep::Kind::new_session) {
            own = {actor, actor};
        } else if (kind == TreeStep::Kind::join_group) {
            CHECK((id == actor || std::ranges::any_of(ids, is_in_group)));
            own.first = id;
        } else {
            CHECK(ids.emplace(id, own).second);
        }
    }
    return ids;
}

}  // namespace

TEST_CASE_FIXTURE(SaveFixture, "save file: equal pages are stored once, and pages of zeroes not at all") {
    auto for_two = save("ab");
    std::filesystem::remove(path());
    CHECK(save("ab0aabba") == for_two);
    CHECK(letters() == "ab0aabba");
    CHECK(std::filesystem::status(path()).permissions() == std::filesystem::perms(0600));
}

TEST_CASE_FIXTURE(SaveFixture, "save file: an update writes only new pages, and uses freed slots again") {
    save("abcdefgh");
    auto unchanged = save("abcdefgh");
    CHECK(save("hgfedcbX") == unchanged + kPage);
    CHECK(letters() == "hgfedcbX");
    auto size = content().size();
    for (const char* next : {"ijklmnop", "qrstuvwx", "ABCDEFGH", "IJKLMNOP", "QRSTUVWZ"}) {
        save(next);
        CHECK(letters() == next);
        CHECK(content().size() <= 2 * size);
    }
}

TEST_CASE_FIXTURE(SaveFixture, "save file: an update that is given up or killed leaves the earlier save") {
    save("abc");
    auto before = content();
    save("xyz", false);
    CHECK(content() == before);
    auto job = small_saved_job();
    auto writer = SaveWriter::open(path(), job.id).value();
    REQUIRE(writer->add(job.processes[0].pages, 0x400000, Bytes(kPage, std::byte{7}), SaveWriter::Zeroes::kept));
    auto half_done = content();
    writer.reset();
    REQUIRE(half_done.size() > before.size());
    replace(half_done);
    CHECK(letters() == "abc");
    save("abd");
    CHECK(letters() == "abd");
}

TEST_CASE_FIXTURE(SaveFixture, "save file: a changed byte anywhere, and any other length, is noticed") {
    save("abc");
    auto whole = content();
    for (size_t at = 0; at < whole.size(); at += at < 100 ? 1 : 97) {
        auto damaged = whole;
        damaged[at] ^= 1;
        replace(damaged);
        CHECK_MESSAGE(letters().starts_with("it"), at);
    }
    for (size_t size : {size_t{20}, size_t{kPage}, whole.size() - 1}) {
        replace(whole.substr(0, size));
        CHECK(letters().starts_with("it is cut off"));
    }
    replace(whole + "x");
    CHECK(letters().starts_with("it is too long"));
}

TEST_CASE_FIXTURE(SaveFixture, "save file: another kind of file is not replaced") {
    replace("results\n");
    CHECK(!SaveWriter::open(path(), ""));
    CHECK(content() == "results\n");
}

TEST_CASE("save file: version 1 is read whole") {
    auto reader = SaveReader::read(UniqueFd(open(sample_path("save-v1").c_str(), O_RDONLY))).value();
    TransferMeter meter;
    CHECK(reader.check_rest(meter));
    const auto& job = reader.job();
    CHECK(job.name == "sample");
    REQUIRE(job.processes.size() == 2);
    CHECK(job.processes[1].parent == job.root);
    auto is_pipe = [](const SavedObject& object) { return std::holds_alternative<SavedPipe>(object); };
    CHECK(std::get<SavedPipe>(*std::ranges::find_if(job.objects, is_pipe)).content.text() == "from the pipe\n");
}

TEST_CASE("save file: version 1 of every kind of object has the same encoding") {
    Recording recording("save-manifest-v1.txt");
    for_each_filled<SavedObject>([&](size_t index, const SavedObject& object) {
        recording.check_bytes(fmt::format("object{}", index), to_bytes(object));
    });
    recording.check_bytes("file", to_bytes(filled_message<SavedOpenFile>()));
    recording.check_bytes("descriptor", to_bytes(filled_message<SavedDescriptor>()));
    recording.check_bytes("timer", to_bytes(filled_message<SavedTimer>()));
    recording.check_bytes("options", to_bytes(filled_message<SavedOptions>()));
}

TEST_CASE("save file: version 2 is read whole") {
    auto reader = SaveReader::read(UniqueFd(open(sample_path("save-v2").c_str(), O_RDONLY))).value();
    TransferMeter meter;
    CHECK(reader.check_rest(meter));
    CHECK(reader.header().fate == JobFate::ended_with_save);
    const auto& notes = reader.job().notes;
    CHECK(notes.past.pids.size() == 1);
    auto path_of = [](const NotedFile& file) { return file.path.text(); };
    CHECK(std::ranges::count(notes.search.files, "/tmp/sample-state", path_of) == 1);
    Recording("save-manifest-v2.txt").check_bytes("notes", to_bytes(filled_message<SavedNotes>()));
}

TEST_CASE_FIXTURE(SaveFixture, "save file: the job's fate stays until an update is complete") {
    auto fate = [&] { return SaveReader::open(path()).value().header().fate; };
    save("abc");
    SaveReader::open(path()).value().mark(JobFate::finished);
    save("xyz", false);
    CHECK(fate() == JobFate::finished);
    CHECK(letters() == "abc");
    save("xyz");
    CHECK(fate() == JobFate::ran_on);
    chmod(path().c_str(), S_IRUSR);
    SaveReader::open(path()).value().mark(JobFate::finished);
    CHECK(fate() == JobFate::ran_on);
}

TEST_CASE("fresh pids: they begin far from the used ones, at many places") {
    std::vector<PidRange> used;
    pid_t lowest = 0, highest = 0;
    SUBCASE("behind a short job") {
        used = {{400, 500}, {900, 900}};
        lowest = 4000;
        highest = 25000;
    }
    SUBCASE("in front of a job that has used most") {
        used = {{9000, 31000}};
        lowest = 1000;
        highest = 7000;
    }
    SUBCASE("between the ends of a range that has wrapped around") {
        used = {{20000, 12000}};
        lowest = 12900;
        highest = 18100;
    }
    SUBCASE("anywhere if all have been used") {
        used = {{5000, 4999}};
        lowest = 300;
        highest = 32767;
    }
    std::set<pid_t> chosen;
    for (uint32_t i = 0; i < 1000; i++) chosen.insert(first_fresh_pid(used, 32768, i * 2654435761U));
    CHECK(*chosen.begin() >= lowest);
    CHECK(*chosen.rbegin() <= highest);
    CHECK(chosen.size() > 800);
}

TEST_CASE("tree plan: each process gets its group and session") {
    SavedJob job{.root = 100};
    auto add = [&](pid_t pid, pid_t parent, pid_t group, pid_t session) {
        job.processes.push_back(saved_process(pid, parent, group, session));
    };
    SUBCASE("under a shell, with a pipeline whose leader has ended and a daemon") {
        job.outer_session = 50;
        add(100, 50, 100, 50), add(103, 100, 102, 50), add(104, 100, 102, 50), add(201, 1, 200, 200),
            add(202, 201, 202, 200);
    }
    SUBCASE("in the group and session of its parent") {
        add(100, 50, 50, 50), add(101, 100, 50, 50), add(102, 1, 50, 50);
    }

    SUBCASE("in those of an earlier ancestor") { add(100, 50, 40, 30), add(101, 100, 101, 101), add(102, 1, 101, 101); }
    SUBCASE("a leader with a child from before its setsid") {
        add(100, 50, 100, 100), add(101, 100, 40, 30), add(102, 100, 100, 100);
    }
    SUBCASE("a founder that has left its group") {
        add(100, 50, 100, 100), add(101, 100, 100, 100), add(102, 100, 101, 100);
    }
    auto ids = groups_and_sessions(job);
    for (const auto& process : job.processes) CHECK(ids.at(process.pid) == std::pair(process.group, process.session));
}

TEST_CASE("tree plan: a parent that leads the group but not the session has the job in its own session") {
    SavedJob job{.root = 100, .processes = {saved_process(100, 50, 50, 30)}};
    auto ids = groups_and_sessions(job);
    CHECK(ids.at(100) == ids.at(50));
    CHECK(ids.at(100).first == 50);
}

TEST_CASE("tree plan: an orphan that a process of another session has adopted is refused") {
    SavedJob job{.root = 100, .processes = {saved_process(100, 50, 50, 50), saved_process(102, 100, 101, 101)}};
    CHECK(plan_tree(job).error().what == "process 102 cannot be put into its session again");
}
