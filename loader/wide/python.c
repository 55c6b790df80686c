// Adapts the Python packages that take the number of CPUs for a fact about one machine. An adapter runs when its
// package first calls this library, so other programs never meet it.
#include "loader/wide/library.h"

#include <errno.h>
#include <string.h>

#include "loader/wide/wide.h"

// These are the same in each CPython 3, and absent in other programs.
#define PYTHON(name) __asm__(#name) __attribute__((weak))
int is_initialised(void) PYTHON(Py_IsInitialized);
int holds_interpreter_lock(void) PYTHON(PyGILState_Check);
void* current_frame(void) PYTHON(PyEval_GetFrame);
void* attribute(void* object, const char* name) PYTHON(PyObject_GetAttrString);
void* new_dictionary(void) PYTHON(PyDict_New);
void* item(void* dictionary, const char* key) PYTHON(PyDict_GetItemString);
const char* text_of(void* string) PYTHON(PyUnicode_AsUTF8);
void* run_source(const char* source, int start, void* globals, void* locals, void* flags) PYTHON(PyRun_StringFlags);
void* call(void* function, const char* format, ...) PYTHON(PyObject_CallFunction);
void release(void* object) PYTHON(Py_DecRef);
void* pending_error(void) PYTHON(PyErr_Occurred);
int error_matches(void* type) PYTHON(PyErr_ExceptionMatches);
void clear_error(void) PYTHON(PyErr_Clear);
void fetch_error(void** type, void** value, void** traceback) PYTHON(PyErr_Fetch);
void restore_error(void* type, void* value, void* traceback) PYTHON(PyErr_Restore);
int add_pending_call(int (*function)(void*), void* argument) PYTHON(Py_AddPendingCall);
extern void* attribute_error PYTHON(PyExc_AttributeError);
extern void* import_error PYTHON(PyExc_ImportError);
extern void* lookup_error PYTHON(PyExc_LookupError);
extern void* syntax_error PYTHON(PyExc_SyntaxError);
extern void* type_error PYTHON(PyExc_TypeError);
extern void* value_error PYTHON(PyExc_ValueError);

#define EMBEDDED(name)                                                                                             \
    __asm__(".pushsection .rodata\n" #name ": .ascii \"__name__ = 'omxsup.wide'; \"\n.incbin \"loader/wide/" #name \
            ".py\"\n.byte 0\n.popsection")
EMBEDDED(adapt_dask);
EMBEDDED(adapt_psutil);
extern const char adapt_dask[] __attribute__((visibility("hidden")));
extern const char adapt_psutil[] __attribute__((visibility("hidden")));

static bool is_text(void* string, const char* wanted) {
    const char* text = string ? text_of(string) : nullptr;
    return text && strcmp(text, wanted) == 0;
}

// A `function` of NULL stands for all.
static bool is_in(void* frame, const char* module, const char* function) {
    void* globals = attribute(frame, "f_globals");
    bool is_in_module = globals && is_text(item(globals, "__name__"), module);
    void* code = is_in_module && function ? attribute(frame, "f_code") : NULL;
    void* name = code ? attribute(code, "co_name") : NULL;
    bool matches = is_in_module && (!function || is_text(name, function));
    release(name);
    release(code);
    release(globals);
    clear_error();
    return matches;
}

// Packages count through a few helpers. An import puts more frames than these between two modules.
static bool is_asked_by(const char* module, const char* function) {
    enum { kMostFrames = 4 };
    void *frame = current_frame(), *owned = NULL;
    bool matches = false;
    for (int i = 0; frame && !matches && i < kMostFrames; i++) {
        matches = is_in(frame, module, function);
        frame = attribute(frame, "f_back");
        release(owned);
        owned = frame;
    }
    release(owned);
    clear_error();
    return matches;
}

struct adapter {
    const char *module, *source;
    bool has_run;
    void *error_type, *error, *traceback;
};

static int raise_again(void* data) {
    struct adapter* adapter = data;
    restore_error(adapter->error_type, adapter->error, adapter->traceback);
    return -1;
}

// An adapter fails like this in a release of Python or of its package that it does not know.
static bool is_adapters_error(void) {
    void* types[] = {attribute_error, import_error, lookup_error, syntax_error, type_error, value_error};
    for (size_t i = 0; i < sizeof types / sizeof *types; i++)
        if (error_matches(types[i])) return true;
    return false;
}

static void run(struct adapter* adapter) {
    enum { file_input = 257 };
    adapter->has_run = true;
    void* globals = new_dictionary();
    void* result = globals ? run_source(adapter->source, file_input, globals, globals, NULL) : NULL;
    if (result) release(call(item(globals, "adapt"), "iI", CPU_COUNT(&settings.own), settings.cpus));
    // A ^C or a signal handler's time-out in that moment belongs to the program.
    if (pending_error() && !is_adapters_error()) {
        fetch_error(&adapter->error_type, &adapter->error, &adapter->traceback);
        add_pending_call(raise_again, adapter);
    }
    clear_error();
    release(result);
    release(globals);
}

static bool may_use_interpreter(void* caller) {
    return holds_interpreter_lock && is_within(loaded_code()->python, caller) && is_initialised() &&
           holds_interpreter_lock() && !pending_error();
}

// Dask divides home's memory by the count for its blocks of CSV, on which results depend, and sizes Arrow's threads.
// joblib divides the count among its workers' threads.
bool python_needs_real_count(void* caller) {
    return may_use_interpreter(caller) && (is_asked_by("dask.dataframe.io.csv", nullptr) ||
                                           is_asked_by("dask.dataframe.dask_expr.io.parquet", nullptr) ||
                                           is_asked_by("joblib._parallel_backends", "_prepare_worker_env"));
}

void adapt_python_packages(void* caller) {
    static struct adapter adapters[] = {{.module = "dask.system", .source = adapt_dask},
                                        {.module = "psutil._pslinux", .source = adapt_psutil}};
    if (settings.audience == OMX_WIDE_NO_CODE || !may_use_interpreter(caller)) return;
    int saved_errno = errno;
    for (size_t i = 0; i < sizeof adapters / sizeof *adapters; i++)
        if (!adapters[i].has_run && is_asked_by(adapters[i].module, nullptr)) run(&adapters[i]);
    errno = saved_errno;
}
