// Operations on names and attributes.
#include "supervisor/cli/mount/operations.h"

namespace omx {

using namespace files;

// The kernel may remember the names of nodes and exports, because each request names its export again.
constexpr double kTopLevelsValidS = 1;

MountCall::MountCall(fuse_req_t kernels, fuse_ino_t inode, const fuse_file_info* info)
    : request(kernels),
      mount(*static_cast<Mount*>(fuse_req_userdata(kernels))),
      id(inode),
      file(mount.inodes.find(inode)),
      handle(info && info->fh ? mount.inodes.handle(inode, info->fh) : nullptr) {}

FileResponse MountCall::ask(FileRequest question) const {
    if (!file.is_exported()) return {EACCES};
    if (handle) return handle->ask(file, question);
    bool names_entry = !question.name.empty() && question.op != Op::get_xattr && question.op != Op::set_xattr &&
                       question.op != Op::remove_xattr;
    bool looks_up = names_entry && question.op == Op::stat;
    if (!looks_up && !held_.handle) held_ = mount.retries.take(caller(), question.op != Op::read_link);
    question.target = file.target();
    auto response = file.node->ask(question);
    if (names_entry || (response.error != ESTALE && response.error != EACCES)) return response;
    if (auto any = held_.id == id ? held_.handle : mount.inodes.handle(id, 0)) response = any->ask(file, question);
    if (response.error == ESTALE) mount.retries.begin(caller());
    return response;
}

struct stat MountCall::shown(const FileResponse& response) const {
    auto facts = response.facts;
    facts.st_ino = file.node->shown_inode(facts.st_dev, facts.st_ino);
    return facts;
}

fuse_entry_param MountCall::entry(std::string_view name, const FileResponse& found, bool is_new) const {
    MountedFile child{file.node, file.path_of(name), found.facts.st_dev, found.facts.st_ino, found.generation};
    return {.ino = mount.inodes.remember(std::move(child), is_new),
            .attr = shown(found),
            .entry_timeout = file.is_exported() ? 0 : kTopLevelsValidS};
}

namespace {

// Of the root, `here`, and the nodes' directories.
struct stat own_attributes(fuse_ino_t id) {
    static const timespec mounted{time(nullptr), 0};
    mode_t mode = id == InodeTable::kHereLink ? S_IFLNK | 0777 : S_IFDIR | 0555;
    return {.st_ino = id,
            .st_nlink = 1,
            .st_mode = mode,
            .st_uid = geteuid(),
            .st_gid = getegid(),
            .st_atim = mounted,
            .st_mtim = mounted,
            .st_ctim = mounted};
}

void reply_entry(const MountCall& call, const char* name, const FileResponse& response, bool is_new = false) {
    if (call.has_failed(response)) return;
    auto entry = call.entry(name, response, is_new);
    fuse_reply_entry(call.request, &entry);
}

void look_up_exported(const MountCall& call, const char* name) {
    auto found = call.ask({.op = Op::stat, .name = as_view(name)});
    if (found.error || S_ISDIR(found.facts.st_mode) || !call.mount.retries.is_retrying(call.caller()))
        return reply_entry(call, name, found);
    auto path = call.file.path_of(name);
    auto opened = call.file.node->ask({.op = Op::open, .target = {.path = as_view(path)}, .values = {O_PATH}});
    if (opened.error) return reply_entry(call, name, found);
    auto entry = call.entry(name, opened, false);
    call.mount.retries.hold(call.caller(),
                            {entry.ino, std::make_shared<MountedHandle>(*call.file.node, opened.values[0], O_PATH)});
    fuse_reply_entry(call.request, &entry);
}

void look_up(fuse_req_t request, fuse_ino_t parent, const char* name) {
    MountCall call(request, parent);
    if (call.file.is_exported()) return look_up_exported(call, name);
    if (call.file.node) return reply_entry(call, name, call.file.node->ask({Op::stat, {.path = as_view(name)}}));
    auto* node = call.mount.nodes.find(name);
    if (!node && name != kHere) return call.reply_error(ENOENT);
    auto id = node ? call.mount.inodes.remember({node}) : InodeTable::kHereLink;
    fuse_entry_param entry{.ino = id, .attr = own_attributes(id), .entry_timeout = kTopLevelsValidS};
    fuse_reply_entry(request, &entry);
}

void reply_attributes(const MountCall& call, const FileResponse& response) {
    if (call.has_failed(response)) return;
    auto facts = call.file.is_exported() ? call.shown(response) : own_attributes(call.id);
    fuse_reply_attr(call.request, &facts, 0);
}

void get_attributes(fuse_req_t request, fuse_ino_t id, fuse_file_info* info) {
    MountCall call(request, id, info);
    reply_attributes(call, call.file.is_exported() ? call.ask({Op::stat}) : FileResponse());
}

void set_attributes(fuse_req_t request, fuse_ino_t id, struct stat* wanted, int which, fuse_file_info* info) {
    MountCall call(request, id, info);
    std::optional<FileResponse> last;
    auto change = [&](int bits, Op op, std::array<int64_t, 5> values) {
        if ((which & bits) && (!last || !last->error)) last = call.ask({.op = op, .values = values});
    };
    auto id_if = [&](int bit, int64_t value) { return which & bit ? value : -1; };
    auto nanoseconds = [&](int given, int now, const timespec& time) {
        return which & now ? UTIME_NOW : which & given ? time.tv_nsec : UTIME_OMIT;
    };
    change(FUSE_SET_ATTR_UID | FUSE_SET_ATTR_GID, Op::set_owner,
           {id_if(FUSE_SET_ATTR_UID, wanted->st_uid), id_if(FUSE_SET_ATTR_GID, wanted->st_gid)});
    change(FUSE_SET_ATTR_MODE, Op::set_mode, {wanted->st_mode});
    change(FUSE_SET_ATTR_SIZE, Op::set_size, {wanted->st_size, call.handle != nullptr});
    change(FUSE_SET_ATTR_ATIME | FUSE_SET_ATTR_MTIME, Op::set_times,
           {wanted->st_atime, nanoseconds(FUSE_SET_ATTR_ATIME, FUSE_SET_ATTR_ATIME_NOW, wanted->st_atim),
            wanted->st_mtime, nanoseconds(FUSE_SET_ATTR_MTIME, FUSE_SET_ATTR_MTIME_NOW, wanted->st_mtim)});
    reply_attributes(call, last ? *last : call.ask({Op::stat}));
}

void read_link(fuse_req_t request, fuse_ino_t id) {
    MountCall call(request, id);
    auto node = id == InodeTable::kHereLink ? call.mount.nodes.name_for(call.caller()) : "";
    auto response = node.empty() ? call.ask({Op::read_link}) : FileResponse{.data = as_view(node)};
    if (!call.has_failed(response)) fuse_reply_readlink(request, as_text(response.data).c_str());
}

void make_entry(fuse_req_t request, fuse_ino_t parent, const char* name, mode_t mode, const char* text = "") {
    MountCall call(request, parent);
    reply_entry(call, name, call.ask({.op = Op::make, .name = as_view(name), .values = {mode}, .data = as_view(text)}),
                true);
}

template <int Flags>
void remove_entry(fuse_req_t request, fuse_ino_t parent, const char* name) {
    fuse_reply_err(request,
                   MountCall(request, parent).ask({.op = Op::remove, .name = as_view(name), .values = {Flags}}).error);
}

void rename_entry(fuse_req_t request, fuse_ino_t parent, const char* name, fuse_ino_t new_parent, const char* new_name,
                  unsigned flags) {
    MountCall call(request, parent);
    auto to = call.mount.inodes.find(new_parent);
    if (to.node != call.file.node) return call.reply_error(EXDEV);
    if (call.has_failed(call.ask({Op::rename, {}, to.target(), as_view(name), {flags}, as_view(new_name)}))) return;
    call.mount.inodes.on_renamed(to.node, call.file.path_of(name), to.path_of(new_name), flags & RENAME_EXCHANGE);
    call.reply_error(0);
}

void link_entry(fuse_req_t request, fuse_ino_t id, fuse_ino_t parent, const char* name) {
    MountCall call(request, parent);
    auto linked = call.mount.inodes.find(id);
    reply_entry(
        call, name,
        linked.node == call.file.node ? call.ask({Op::link, {}, linked.target(), as_view(name)}) : FileResponse{EXDEV});
}

void stat_file_system(fuse_req_t request, fuse_ino_t id) {
    MountCall call(request, id);
    auto response = call.file.is_exported() ? call.ask({Op::stat_fs}) : FileResponse();
    auto facts = Reader(response.data).get<struct statvfs>();
    if (!call.has_failed(response)) fuse_reply_statfs(request, &facts);
}

void check_access(fuse_req_t request, fuse_ino_t id, int mode) {
    MountCall call(request, id);
    call.reply_error(call.file.is_exported() || (mode & W_OK) ? call.ask({.op = Op::access, .values = {mode}}).error
                                                              : 0);
}

// The kernel and ls ask for security labels all the time, and the server would refuse anyway.
void read_xattrs(fuse_req_t request, fuse_ino_t id, const char* name, size_t room) {
    MountCall call(request, id);
    if (!call.file.is_exported() || (name && !std::string_view(name).starts_with("user.")))
        return call.reply_error(EOPNOTSUPP);
    auto response = name ? call.ask({.op = Op::get_xattr, .name = as_view(name)}) : call.ask({Op::list_xattrs});
    if (call.has_failed(response)) return;
    auto text = as_text(response.data);
    room == 0            ? fuse_reply_xattr(request, text.size())
    : room < text.size() ? fuse_reply_err(request, ERANGE)
                         : fuse_reply_buf(request, text.data(), text.size());
}

void set_xattr(fuse_req_t request, fuse_ino_t id, const char* name, const char* value, size_t bytes, int flags) {
    fuse_reply_err(
        request,
        MountCall(request, id).ask({Op::set_xattr, {}, {}, as_view(name), {flags}, as_view({value, bytes})}).error);
}

}  // namespace

void add_name_operations(fuse_lowlevel_ops& ops) {
    ops.lookup = look_up;
    ops.forget = [](auto request, auto id, auto lookups) {
        MountCall(request, id).mount.inodes.forget(id, lookups), fuse_reply_none(request);
    };
    ops.getattr = get_attributes;
    ops.setattr = set_attributes;
    ops.readlink = read_link;
    ops.mknod = [](auto request, auto parent, auto name, auto mode, auto) { make_entry(request, parent, name, mode); };
    ops.mkdir = [](auto request, auto parent, auto name, auto mode) {
        make_entry(request, parent, name, S_IFDIR | mode);
    };
    ops.symlink = [](auto request, auto text, auto parent, auto name) {
        make_entry(request, parent, name, S_IFLNK, text);
    };
    ops.unlink = remove_entry<0>;
    ops.rmdir = remove_entry<AT_REMOVEDIR>;
    ops.rename = rename_entry;
    ops.link = link_entry;
    ops.statfs = stat_file_system;
    ops.access = check_access;
    ops.getxattr = read_xattrs;
    ops.listxattr = [](auto request, auto id, auto room) { read_xattrs(request, id, nullptr, room); };
    ops.setxattr = set_xattr;
    ops.removexattr = [](fuse_req_t request, fuse_ino_t id, const char* name) {
        fuse_reply_err(request, MountCall(request, id).ask({.op = Op::remove_xattr, .name = as_view(name)}).error);
    };
}

}  // namespace omx
