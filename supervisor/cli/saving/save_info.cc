#include "supervisor/cli/saving/save_info.h"

#include "protocol/base/json.h"

namespace omx {
namespace {

std::vector<const SavedDataFile*> data_files_of(const SavedJob& job) {
    std::vector<const SavedDataFile*> files;
    for (const auto& object : job.objects)
        if (const auto* data = std::get_if<SavedDataFile>(&object)) files.push_back(data);
    return files;
}

double in_mebibytes(uint64_t bytes) { return static_cast<double>(bytes) / (1 << 20); }

}  // namespace

std::string save_info_text(const SaveReader& reader) {
    const auto& job = reader.job();
    auto title = job.id + (job.name.empty() ? "" : " (" + job.name + ")");
    auto machine = fmt::format("{} (Linux {}, {})", job.machine.name, job.machine.kernel, job.machine.release);
    auto text = fmt::format("Job:      {}\nCommand:  {}\nSaved:    {} on {}\n", printable(title),
                            printable(job.command), time_of_save(job), printable(machine));
    text += fmt::format("Size:     {:.1f} MiB, in version {} of the format\n", in_mebibytes(reader.header().file_bytes),
                        reader.header().version);
    if (job.options.saves_itself)
        text += fmt::format("Saves:    when it is told to end{}\n",
                            job.options.save_every_s ? fmt::format(", and every {} s", job.options.save_every_s) : "");
    text += "\n    PID  PARENT  THREADS       MEMORY  PROGRAM\n";
    for (const auto& process : job.processes)
        text += fmt::format("{:>7} {:>7} {:>8} {:>8.1f} MiB  {}\n", process.pid, process.parent, process.threads.size(),
                            in_mebibytes(bytes_in(process.pages)),
                            process.is_zombie ? "(has ended)" : printable(process.program.text()));
    auto files = data_files_of(job);
    if (!files.empty()) text += "\nUSE             BYTES  FILE\n";
    for (const auto* file : files)
        text += fmt::format("{:<6} {:>14}  {}\n", file->is_output ? "output" : "input", file->stamp.bytes,
                            printable(file->path.text()));
    return text;
}

std::string save_info_json(const SaveReader& reader) {
    const auto& job = reader.job();
    auto of_process = [](const SavedProcess& process) {
        return Json::object({{"pid", process.pid},
                             {"parent", process.parent},
                             {"threads", process.threads.size()},
                             {"memory_bytes", bytes_in(process.pages)},
                             {"program", process.program.text()},
                             {"directory", process.directory.text()}});
    };
    auto of_file = [](const SavedDataFile* file) {
        return Json::object({{"path", file->path.text()}, {"bytes", file->stamp.bytes}, {"output", file->is_output}});
    };
    return Json::object({{"version", reader.header().version},
                         {"id", job.id},
                         {"name", job.name},
                         {"command", job.command},
                         {"saved_ms", job.machine.realtime_ns / 1'000'000},
                         {"home", job.machine.name},
                         {"kernel", job.machine.kernel},
                         {"bytes", reader.header().file_bytes},
                         {"saves_itself", job.options.saves_itself},
                         {"save_every_s", job.options.saves_itself ? job.options.save_every_s : 0},
                         {"processes", Json::array(job.processes, of_process)},
                         {"files", Json::array(data_files_of(job), of_file)}})
        .lines();
}

}  // namespace omx
