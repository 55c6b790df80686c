#include "loader/procfs/proc_files.h"
#include "loader/os/proc_fields.h"
#include "loader/os/task_stat.h"
#include "loader/os/text_scan.h"
#include "protocol/base/descriptor_io.h"
#include <algorithm>
#include <elf.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <sys/resource.h>

namespace omx {

Result<ProcDir> ProcDir::open(HomePid pid) {
    ProcDir d;
    d.pid_ = pid;
    d.path_ = fmt::format("/proc/{}", pid.value);
    d.dir_.reset(::open(d.path_.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (!d.dir_) return fail_errno(d.path_);
    return d;
}

Result<UniqueFd> ProcDir::open_file(const char* name, int flags) const {
    UniqueFd fd(::openat(dir_.get(), name, flags | O_CLOEXEC));
    if (fd) return fd;
    // The kernel shows these files to nobody but root where the program's own file isn't readable either.
    std::string_view why = errno == EACCES ? " (is the program one that may be executed but not read?)" : "";
    return fail_errno(fmt::format("{}/{}{}", path_, name, why));
}

Result<std::string> ProcDir::read_text(const char* name) const {
    auto fd = OMX_VALUE(open_file(name, O_RDONLY));
    auto text = read_to_end(fd.get());
    if (!text) return fail_errno(fmt::format("{}/{}", path_, name), text.error().code);
    return text;
}

Result<Bytes> read_auxv(const ProcDir& process) {
    auto text = OMX_VALUE(process.read_text("auxv"));
    Elf64_auxv_t entry;
    for (size_t at = 0; at + sizeof entry <= text.size(); at += sizeof entry) {
        std::memcpy(&entry, text.data() + at, sizeof entry);
        if (entry.a_type != AT_NULL) continue;
        auto bytes = std::as_bytes(std::span(text)).first(at + sizeof entry);
        return Bytes(bytes.begin(), bytes.end());
    }
    return fail("auxv: no end");
}

uint64_t auxv_value(View auxv, uint64_t type) {
    Reader r(auxv);
    while (r.left() >= sizeof(Elf64_auxv_t)) {
        auto entry = r.get<Elf64_auxv_t>();
        if (entry.a_type == type) return entry.a_un.a_val;
    }
    return 0;
}

std::string name_in_stat(std::string_view text) {
    auto begin = text.find('('), end = text.rfind(')');
    if (begin == text.npos || end <= begin) return {};
    return std::string(text.substr(begin + 1, std::min<size_t>(end - begin - 1, 15)));
}

Result<MmFields> parse_stat(std::string_view text) {
    if (text.rfind(')') == text.npos) return fail("process status: no name");
    TaskStat stat{std::string(text)};
    MmFields m;
    struct { int field; uint64_t* to; } const wanted[] = {      // numbers as in proc_pid_stat(5)
        {26, &m.start_code}, {27, &m.end_code}, {28, &m.start_stack}, {45, &m.start_data}, {46, &m.end_data},
        {47, &m.start_brk}, {48, &m.arg_start}, {49, &m.arg_end}, {50, &m.env_start}, {51, &m.env_end}};
    for (const auto& want : wanted) {
        auto number = stat.number(want.field);
        if (!number) return fail(fmt::format("process status: field {} is missing", want.field));
        *want.to = *number;
    }
    m.brk = m.start_brk;
    return m;
}

Status parse_limit(std::string_view text, std::string_view name, uint64_t& soft, uint64_t& hard) {
    auto at = text.find(name);
    if (at == text.npos) return fail(fmt::format("limits: no line begins with {}", name));
    TextScan line(text.substr(at + name.size(), text.substr(at).find('\n') - name.size()));
    for (uint64_t* value : {&soft, &hard}) {
        while (line.skip(' ')) {}
        if (line.rest().starts_with("unlimited")) {
            *value = RLIM64_INFINITY;
            line.word();
        } else if (!line.decimal(*value)) {
            return fail(fmt::format("limits: {} is no number", name));
        }
    }
    return {};
}

Result<uint64_t> lockable_bytes(HomePid pid) {
    auto process = OMX_VALUE(ProcDir::open(pid));
    auto status = OMX_VALUE(process.read_text("status"));
    auto limits = OMX_VALUE(process.read_text("limits"));
    auto ids = OMX_VALUE(process.read_text("uid_map"));
    uint64_t capabilities = field_number(status, "CapEff", 16).value_or(0), soft = 0, hard = 0;
    OMX_TRY(parse_limit(limits, "Max locked memory", soft, hard));
    bool first_namespace = ids.contains("4294967295");      // elsewhere the capability doesn't count
    return first_namespace && (capabilities >> CAP_IPC_LOCK & 1) ? RLIM64_INFINITY : soft;
}

}  // namespace omx
