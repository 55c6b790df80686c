#include <doctest/doctest.h>
#include <fcntl.h>

#include "protocol/base/child_process.h"

using namespace omx;

TEST_CASE("children: a spawned program gets its descriptors, even if one is another's target") {
    auto first = make_pipe().value(), second = make_pipe().value();
    SpawnRequest request{.words = {"sh", "-c", "cat && echo one && echo two >&2"}, .closes_other_descriptors = true};
    request.descriptors.assign(static_cast<size_t>(second.writer.get()) + 1, second.writer.get());
    request.descriptors[STDIN_FILENO] = SpawnRequest::kNull;
    request.descriptors[STDOUT_FILENO] = first.writer.get();
    request.descriptors.push_back(first.writer.get());
    CHECK(reap_child(spawn(request).value()) == 0);
    first.writer.reset();
    second.writer.reset();
    CHECK(read_to_end(first.reader.get()).value() == "one\n");
    CHECK(read_to_end(second.reader.get()).value() == "two\n");
    CHECK(spawn({.words = {"/no/such/program"}}).error().code == ENOENT);
}

TEST_CASE("children: a helper has only the descriptors that it keeps") {
    auto pipe = make_pipe().value();
    auto helper = start_helper("helper", {pipe.writer.get()}, [&] {
        return fcntl(pipe.reader.get(), F_GETFD) < 0 && write_text(pipe.writer.get(), "kept", "") ? 0 : 1;
    });
    pipe.writer.reset();
    CHECK(read_to_end(pipe.reader.get()).value() == "kept");
    CHECK(reap_child(helper.value()) == 0);
}

TEST_CASE("children: an answer may be longer than a pipe holds") {
    const std::string text(1 << 20, 'x');
    auto answer = ask_child([&] { return std::string(text); }).value();
    CHECK(answer.status == 0);
    CHECK((answer.text == text));
}
