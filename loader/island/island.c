/* The island's C part: one system call as a frame on the lane, and its answer. It runs on the island's stack with the
 * guest's registers saved, uses general registers only and no memory but the island's and what the call names.
 *
 * It may be stopped at any instruction. The worker then knows by phase and place what to do (remote/fastpath/fast_path.cc): before
 * the frame has left the call is begun anew, afterwards a signal waits until the answer is here. A pointer that
 * can't be used faults; the worker sees that too and has the call made by notification, which knows every subtlety. */
#include "loader/island/island.h"
#include <stddef.h>

enum {
    nr_read = 0, nr_close = 3, nr_fstat = 5, nr_lseek = 8, nr_ioctl = 16, nr_pread64 = 17, nr_sched_yield = 24,
    nr_sendto = 44, nr_recvfrom = 45, nr_fcntl = 72, nr_newfstatat = 262,
};
enum { no_signal = 0x4000, dont_wait = 0x40, tcgets = 0x5401 };
enum { frame_call = 10, frame_lane_reply = 27 };
enum { eagain = 11, eintr = 4, efault = 14, page = 4096, path_max = 4096 };

/* As protocol/wire/frames.h and protocol/syscalls/marshal.h have them. */
struct frame_header {
    uint32_t length;
    uint16_t type, seen;
    uint64_t id;
};
struct call_head {
    int32_t tid;
    uint32_t nr;
    uint64_t args[6];
};
struct reply_head {
    uint64_t link_frames;
    int64_t result;
    uint16_t restart, zero;
    uint32_t count;
};

#define lane ((volatile struct omx_lane*)OMX_ISLAND_DATA)
#define news ((const volatile struct omx_news*)OMX_ISLAND_NEWS)
#define entries ((struct omx_entries*)OMX_ISLAND_ENTRIES)
#define file ((struct omx_file*)OMX_ISLAND_FILE)
#define buffer ((unsigned char*)OMX_ISLAND_BUFFER)
#define user_end 0x7ffffffff000ul

/* As the kernel has them. */
struct piece {
    const void* base;
    size_t bytes;
};
struct message {
    void* name;
    uint32_t name_bytes, pad;
    const struct piece* pieces;
    size_t count;
    void* control;
    size_t control_bytes;
    int flags;
};
long omx_lane_send(int fd, const struct message*);

static inline void copy(void* to, const void* from, size_t n) {
    __asm__ volatile("rep movsb" : "+D"(to), "+S"(from), "+c"(n) : : "memory");
}

static inline long transfer(long nr, const void* bytes, size_t count, int flags) {
    register long r10 __asm__("r10") = flags;
    register long r8 __asm__("r8") = 0;
    register long r9 __asm__("r9") = 0;
    long n;
    __asm__ volatile("syscall"
                     : "=a"(n)
                     : "0"(nr), "D"(lane->fd), "S"(bytes), "d"(count), "r"(r10), "r"(r8), "r"(r9)
                     : "rcx", "r11", "memory");
    return n;
}
static inline long receive(void* to, size_t room, int flags) { return transfer(nr_recvfrom, to, room, flags); }

static inline uint64_t cycles(void) {
    uint32_t low, high;
    __asm__ volatile("rdtsc" : "=a"(low), "=d"(high));
    return (uint64_t)high << 32 | low;
}

/* How long a yield took: somebody else wanted this CPU if it was long. */
static inline uint64_t yield(void) {
    uint64_t before = cycles();
    long result;
    __asm__ volatile("syscall" : "=a"(result) : "0"(nr_sched_yield) : "rcx", "r11", "memory");
    return cycles() - before;
}

/* As protocol/event/spin.h, which says why. Returns what the last receive did. */
static long spin(unsigned char* to, size_t room, uint64_t patience) {
    enum { turn = 33, yield_every = 3 }; /* times somebody_ran_cycles */
    uint64_t start = cycles(), yield_at = start;
    for (uint64_t now = start; now - start < patience; now = cycles()) {
        if (now >= yield_at) {
            uint64_t away = yield();
            if (away > lane->somebody_ran_cycles * turn) goto shared;
            yield_at = away > lane->somebody_ran_cycles ? 0 : now + lane->somebody_ran_cycles * yield_every;
        } else {
            for (int i = 0; i < 16; i++) __builtin_ia32_pause();
        }
        long n = receive(to, room, dont_wait);
        if (n != -eagain) {
            lane->failures = 0;
            lane->hold_off = lane->hold_off_cycles;
            return n;
        }
    }
    lane->failures++;
    return -eagain;
shared:
    lane->not_before = cycles() + lane->hold_off;
    if (lane->hold_off < lane->hold_off_cycles * 100) lane->hold_off *= 2;
    return receive(to, room, dont_wait);
}

/* > 0 bytes, else the lane has ended. */
static long wait_for_bytes(unsigned char* to, size_t room, uint64_t patience) {
    long n;
    uint64_t start = cycles();
    if (lane->failures < 4 && start > lane->not_before) {
        n = spin(to, room, patience);
        if (n != -eagain) return n;
    }
    do n = receive(to, room, 0);
    while (n == -eintr);
    if (cycles() - start < patience) lane->failures = 0;
    return n;
}

/* Makes sure that every page of it can be written, without changing anything: else a fault, before the call is made. */
static inline void must_be_writable(uint64_t at, uint64_t bytes) {
    for (uint64_t p = at; p < at + bytes; p = (p & ~(uint64_t)(page - 1)) + page)
        __asm__ volatile("lock orb $0, (%0)" : : "r"(p) : "memory");
}
static inline void must_be_readable(uint64_t at, uint64_t bytes) {
    for (uint64_t p = at; p < at + bytes; p = (p & ~(uint64_t)(page - 1)) + page) (void)*(const volatile char*)p;
}

/* What is on its way out: the island's buffer, and a piece that is sent from where it is. */
struct outgoing {
    unsigned char* end;
    struct piece big;
    uint64_t bytes; /* that the call moves, in or out */
};

static inline uint64_t bytes_of(const struct omx_lane_row* row, int i, const uint64_t* args) {
    uint64_t bytes = row->bytes[i];
    if (row->length_of[i] < 6) {
        bytes = args[row->length_of[i]];
        if (row->width[i] == 4) bytes = (int32_t)bytes < 0 ? 0 : (uint32_t)bytes;
        if (row->width[i] == 5) bytes = (uint32_t)bytes;
    }
    return bytes < row->cap[i] ? bytes : row->cap[i];
}

/* Appends a piece of memory as the marshaller wants it. 0: not for the lane. */
static int append(struct outgoing* out, unsigned kind, uint64_t at, uint64_t bytes) {
    size_t room = (size_t)(buffer + OMX_LANE_SMALL - out->end);
    uint32_t* length = (uint32_t*)(void*)out->end;
    if (out->big.bytes || room < sizeof *length || bytes > OMX_LANE_PAYLOAD || bytes > user_end - at) return 0;
    out->end += sizeof *length;
    out->bytes += bytes;
    room -= sizeof *length;
    *length = (uint32_t)bytes;
    if (kind == OMX_ARG_OUT) {
        must_be_writable(at, bytes);
    } else if (bytes > room / 2) {
        must_be_readable(at, bytes);
        out->big = (struct piece){(const void*)at, bytes};
    } else {
        copy(out->end, (const void*)at, bytes);
        out->end += bytes;
    }
    return 1;
}
static int append_text(struct outgoing* out, uint64_t at) {
    uint32_t* length = (uint32_t*)(void*)out->end;
    unsigned char* to = (unsigned char*)(length + 1);
    size_t n = 0, most = (size_t)(buffer + OMX_LANE_SMALL - out->end);
    if (!at || out->big.bytes || most < sizeof *length + path_max) return 0;
    while (n < path_max && (to[n] = ((const volatile unsigned char*)at)[n]) != 0) n++;
    if (n == path_max) return 0;
    *length = (uint32_t)++n;
    out->end = to + n;
    return 1;
}

/* So many frames have come: home's first, which the node has read, and answers. */
static inline uint16_t seen(void) { return (uint16_t)(lane->calls + 1); }

/* Where the file stands that was read here: home's must follow before it hears anything else. Returns how far it reaches. */
static size_t write_position(int closes) {
    struct frame_header* head = (struct frame_header*)buffer;
    struct call_head* call = (struct call_head*)(head + 1);
    lane->told_fd = -1;
    if (!file->moved || closes) return 0;
    lane->told_fd = file->fd;
    lane->told_position = file->position;
    *head = (struct frame_header){sizeof *call, frame_call, seen(), 0};
    *call = (struct call_head){lane->tid, nr_lseek, {(uint64_t)file->fd, (uint64_t)file->position, 0, 0, 0, 0}};
    return sizeof *head + sizeof *call;
}

/* The call's frame, so far into the buffer. 0: not for the lane. */
static int write_call(struct outgoing* out, size_t at, const struct omx_lane_row* row, uint32_t nr, const uint64_t* args) {
    struct frame_header* head = (struct frame_header*)(void*)(buffer + at);
    struct call_head* call = (struct call_head*)(head + 1);
    out->end = (unsigned char*)(call + 1);
    out->big = (struct piece){0, 0};
    out->bytes = 0;
    for (int i = 5; i >= 0; i--) {
        unsigned kind = row->kind[i];
        if (kind == OMX_ARG_BITS) {
            if (args[i] & ~(uint64_t)row->bytes[i]) return 0;
            continue;
        }
        if (kind == OMX_ARG_PLAIN || args[i] == 0 || args[i] >= user_end) continue;
        if (!(kind == OMX_ARG_TEXT ? append_text(out, args[i]) : append(out, kind, args[i], bytes_of(row, i, args))))
            return 0;
    }
    size_t bytes = (size_t)(out->end - (unsigned char*)call) + out->big.bytes;
    *head = (struct frame_header){(uint32_t)bytes, frame_call, seen(), (lane->calls + 1) << 32 | (uint32_t)lane->tid};
    call->tid = lane->tid;
    call->nr = nr;
    for (int i = 0; i < 6; i++) call->args[i] = args[i];
    return 1;
}

/* < 0: nothing has left, > 0: all has, 0: the lane has ended. */
static int send_call(const struct outgoing* out) {
    struct piece pieces[2] = {{buffer, (size_t)(out->end - buffer)}, out->big};
    struct message m = {0, 0, 0, pieces, out->big.bytes ? 2 : 1, 0, 0, 0};
    long n = omx_lane_send(lane->fd, &m);
    if (n == -efault) return -1;
    if (n <= 0) return 0;
    for (int i = 0; i < 2; i++) {
        size_t part = (size_t)n < pieces[i].bytes ? (size_t)n : pieces[i].bytes;
        n -= (long)part;
        while (part < pieces[i].bytes) {
            long more = transfer(nr_sendto, (const char*)pieces[i].base + part, pieces[i].bytes - part, no_signal);
            if (more == -eintr) continue;
            if (more <= 0) return 0;
            part += (size_t)more;
        }
    }
    return 1;
}

/* The answer's frame, as it comes in. */
struct incoming {
    size_t at, have; /* in `buffer` */
    uint64_t left; /* bytes of the frame not yet taken */
    uint64_t patience; /* cycles to spin for what comes next */
};

/* Kernels copy by `rep movsb`, for which Zen 3 takes six times as long where the target is less than 32 bytes further
 * into its page than the source into its own. What home sends of a file begins pages, big buffers of malloc() begin 16
 * bytes into one. So to these it is received a little further on, and moved down while it is in the cache. */
static inline size_t aside(const unsigned char* to) {
    size_t into = (uint64_t)to % page;
    return into > 0 && into < 32 ? 32 : 0;
}

/* Takes n bytes of it. What is big and not here yet comes straight to where it belongs. 0: the lane has ended, or the
 * frame is too short. */
static int take(struct incoming* in, void* to, size_t n) {
    unsigned char* where = to;
    if (n > in->left) return 0;
    in->left -= n;
    while (n) {
        if (in->at < in->have) {
            size_t here = in->have - in->at < n ? in->have - in->at : n;
            copy(where, buffer + in->at, here);
            in->at += here;
            where += here;
            n -= here;
            continue;
        }
        int direct = n >= page;
        size_t off = direct ? aside(to) : 0, room = direct ? n - off : OMX_ISLAND_BUFFER_BYTES;
        long got = wait_for_bytes(direct ? where + off : buffer, room, in->patience);
        if (got <= 0) return 0;
        in->patience = lane->spin_cycles;
        if (direct) {
            if (off) copy(where, where + off, (size_t)got);
            where += got;
            n -= (size_t)got;
        } else {
            in->at = 0;
            in->have = (size_t)got;
        }
    }
    return 1;
}

/* The answer, with what came back put to where it belongs. 0: the lane has ended or makes no sense. */
static int read_answer(struct reply_head* reply, uint64_t bytes) {
    struct frame_header head;
    struct incoming in = {0, 0, sizeof head, lane->spin_cycles + lane->spin_cycles * bytes / OMX_LANE_PATIENCE};
    if (!take(&in, &head, sizeof head)) return 0;
    if (head.type != frame_lane_reply || head.id != (lane->calls << 32 | (uint32_t)lane->tid)) return 0;
    in.left = head.length;
    if (!take(&in, reply, sizeof *reply)) return 0;
    for (uint32_t i = 0; i < reply->count; i++) {
        uint64_t guest;
        uint32_t length;
        if (!take(&in, &guest, sizeof guest) || !take(&in, &length, sizeof length)) return 0;
        if (length > in.left || !take(&in, (void*)guest, length)) return 0;
    }
    return in.left == 0 && in.at == in.have;
}

/* The name's error; -1: it isn't known. The worker may write there meanwhile. */
static int find_name(const char* path, struct omx_facts* facts) {
    uint32_t hash = OMX_HASH_BEGIN;
    uint16_t length = 0;
    if (path[0] != '/') return -1;
    for (; path[length]; length++) {
        if (length == OMX_NAME_LONGEST) return -1;
        hash = omx_hash(hash, path[length]);
    }
    for (unsigned i = 0; i < 2; i++) {
        const volatile struct omx_name* name = &news->names[(hash ^ i) % OMX_NAMES];
        uint32_t changes = name->changes;
        if ((changes & 1) || name->hash != hash || name->length != length) continue;
        uint16_t same = 0;
        while (same < length && name->path[same] == path[same]) same++;
        int error = name->error;
        if (facts) copy(facts, (const void*)&name->facts, sizeof *facts);
        if (same == length && name->changes == changes) return error;
    }
    return -1;
}

static void give(uint64_t to, const void* from, size_t bytes) {
    must_be_writable(to, bytes);
    copy((void*)to, from, bytes);
}

/* Questions that what lies at a name answers, as NameQuestion (protocol/metadata/names.h) has them. 0: this one, it doesn't. */
static int look_up(const struct omx_lane_frame* f, int64_t* result) {
    enum { nr_open = 2, nr_stat = 4, nr_lstat = 6, nr_access = 21, nr_readlink = 89, nr_openat = 257 };
    enum { makes_files = 020000100, flags_of_stat = 0x900, modes = 7, einval = 22 };
    uint64_t path = f->rdi, facts_to = f->rsi;
    enum omx_look look = OMX_LOOK_STAT;
    int if_there = 0; /* what it ends with then; 0: there is more to say */
    switch (f->rax) {
        case nr_readlink:
            if ((int32_t)f->rdx <= 0) return 0;
            look = OMX_LOOK_READLINK, if_there = -einval;
            break;
        case nr_access:
            if ((uint32_t)f->rsi & ~(uint32_t)modes) return 0;
            look = OMX_LOOK_ACCESS;
            break;
        case nr_stat: case nr_lstat: break;
        case nr_newfstatat:
            if ((uint32_t)f->r10 & ~(uint32_t)flags_of_stat) return 0;
            path = f->rsi, facts_to = f->rdx;
            break;
        case nr_open:
            if (f->rsi & makes_files) return 0;
            look = OMX_LOOK_OPEN;
            break;
        case nr_openat:
            if (f->rdx & makes_files) return 0;
            path = f->rsi, look = OMX_LOOK_OPEN;
            break;
        default: return 0;
    }
    struct omx_facts facts;
    int error = find_name((const char*)path, look == OMX_LOOK_STAT ? &facts : 0);
    if (error < 0) return 0;
    if (error == 0 && look == OMX_LOOK_STAT && facts.words[1]) give(facts_to, &facts, sizeof facts);
    else if (error == 0 && !if_there && !(look == OMX_LOOK_ACCESS && (uint32_t)f->rsi == 0)) return 0;
    *result = error ? -error : if_there;
    lane->looked_up[look]++;
    return 1;
}

/* Home has looked at them in this order. Those that are passed over are dropped, since they are older than the one that is found. */
static const struct omx_entry* find_entry(const char* name) {
    unsigned char *at = (unsigned char*)(entries + 1), *end = at + entries->bytes;
    while (at < end) {
        struct omx_entry* e = (struct omx_entry*)(void*)at;
        const char* its = (const char*)(e + 1);
        uint16_t same = 0;
        while (same < e->name_bytes && its[same] == name[same]) same++;
        if (same && same == e->name_bytes && name[same] == 0) return e;
        e->name_bytes = 0;
        at += e->bytes;
    }
    return 0;
}

static int is_over(uint64_t since) { return cycles() - since > lane->somebody_ran_cycles * OMX_AHEAD_HOLDS; }

/* fstatat of one of the entries that home has told of. 0: it has to be asked. */
static int look_at_entry(const struct omx_lane_frame* f, int64_t* result) {
    enum { not_followed = 0x100 };
    if (!entries->bytes || f->rax != nr_newfstatat || (int32_t)f->rdi != entries->directory || (uint32_t)f->r10 != not_followed) return 0;
    if (is_over(entries->since)) return 0;
    const struct omx_entry* e = find_entry((const char*)f->rsi);
    if (!e) return 0;
    give(f->rdx, e->facts, sizeof e->facts);
    lane->looked_up[OMX_LOOK_STAT]++;
    *result = 0;
    return 1;
}

/* Bytes of the file from there on, as a read gives them. */
static int read_file(uint64_t to, uint64_t most, int64_t from, int64_t* result) {
    if (!file->whole || most == 0 || from < 0) return 0;
    int64_t left = from < file->size ? file->size - from : 0;
    size_t bytes = most < (uint64_t)left ? most : (size_t)left;
    give(to, (const unsigned char*)OMX_ISLAND_CONTENT + from, bytes);
    *result = (int64_t)bytes;
    return 1;
}

/* What is asked about the file that was opened last. 0: home has to be asked; else it then stands at *position. */
static int look_at_file(const struct omx_lane_frame* f, int64_t* result, int64_t* position) {
    enum { itself = 0x1000, enotty = 25, set = 0, current = 1, end = 2 };
    if (!file->holds || (int32_t)f->rdi != file->fd || is_over(file->since)) return 0;
    *position = file->position;
    *result = 0;
    switch (f->rax) {
        case nr_fstat: return give(f->rsi, file->facts, sizeof file->facts), 1;
        case nr_newfstatat:
            if ((uint32_t)f->r10 != itself || *(const volatile char*)f->rsi) return 0;
            return give(f->rdx, file->facts, sizeof file->facts), 1;
        case nr_ioctl:
            *result = -enotty;
            return (uint32_t)f->rsi == tcgets;
        case nr_lseek:
            if ((uint32_t)f->rdx > end || !file->size || (int64_t)f->rsi > file->size || (int64_t)f->rsi < -file->size) return 0;
            *position = *result = (int64_t)f->rsi + ((uint32_t)f->rdx == set ? 0 : (uint32_t)f->rdx == end ? file->size : file->position);
            return *result >= 0 && *result <= file->size;
        case nr_read:
            if (!read_file(f->rsi, f->rdx, file->position, result)) return 0;
            *position += *result;
            return 1;
        case nr_pread64: return read_file(f->rsi, f->rdx, (int64_t)f->r10, result);
        default: return 0;
    }
}

/* Its other commands have memory. */
static int is_for_lane(const struct omx_lane_frame* f) {
    enum { get_flags = 3, dup_cloexec = 1030 };
    if (f->rax == nr_ioctl) return (uint32_t)f->rsi == tcgets;
    return f->rax != nr_fcntl || (uint32_t)f->rsi <= get_flags || (uint32_t)f->rsi == dup_cloexec;
}

long omx_lane_call(struct omx_lane_frame* f) __attribute__((used));
long omx_lane_call(struct omx_lane_frame* f) {
    int64_t known, position = file->position;
    uint32_t on = lane->on;
    int is_named = (on & OMX_ON_NAMES) && look_up(f, &known);
    if (is_named) entries->bytes = 0; /* That answer may be newer than they are. */
    if (is_named || ((on & OMX_ON_LANE) && (look_at_entry(f, &known) || look_at_file(f, &known, &position)))) {
        lane->result = known;
        lane->restart = 0;
        lane->link_frames = 0;
        lane->phase = OMX_PHASE_ANSWERED; /* before anything changes from which the call would be begun anew */
        *(volatile uint64_t*)&f->rax = (uint64_t)known;
        if (position != file->position) *(volatile int64_t*)&file->position = position, file->moved = 1;
        return OMX_LANE_DONE;
    }
    entries->bytes = 0;
    if (!(on & OMX_ON_LANE) || f->rax >= OMX_LANE_CALLS || !is_for_lane(f)) return OMX_LANE_FALL_BACK;
    unsigned row = lane->row_of[f->rax];
    if (row == 0 || lane->budget == 1) return OMX_LANE_FALL_BACK;
    if (lane->budget) lane->budget--;
    const uint64_t args[6] = {f->rdi, f->rsi, f->rdx, f->r10, f->r8, f->r9};
    struct outgoing out;
    size_t before = write_position(f->rax == nr_close && (int32_t)f->rdi == file->fd);
    if (!write_call(&out, before, (const struct omx_lane_row*)&lane->rows[row - 1], (uint32_t)f->rax, args))
        return OMX_LANE_FALL_BACK;
    int sent = send_call(&out);
    if (sent < 0) return OMX_LANE_FALL_BACK;
    lane->calls++;
    file->holds = file->moved = 0;
    struct reply_head reply;
    if (sent == 0 || !read_answer(&reply, out.bytes)) {
        lane->broken = 1;
        return OMX_LANE_SEE_WORKER;
    }
    if (entries->bytes) entries->since = cycles();
    if (file->holds) file->since = cycles();
    lane->result = reply.result;
    lane->restart = reply.restart;
    lane->link_frames = reply.link_frames;
    if (!reply.restart) f->rax = (uint64_t)reply.result; /* else it is still to be known which call it was */
    lane->phase = OMX_PHASE_ANSWERED;
    return reply.restart || reply.link_frames > news->link_frames ? OMX_LANE_SEE_WORKER : OMX_LANE_DONE;
}
