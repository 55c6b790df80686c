#include "supervisor/programs/mpi/mpi_symbols.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <ranges>

#include "loader/os/elf_reader.h"

namespace omx {
namespace {

bool has_name_with(int executable, std::initializer_list<std::string_view> parts) {
    return ElfReader(executable).among_dynamic_names([&](std::string_view names) {
        return std::ranges::any_of(
            parts, [&](auto part) { return memmem(names.data(), names.size(), part.data(), part.size()); });
    });
}

}  // namespace

// The names in lower case are Fortran's. The C++ bindings put some of the others into every program that includes
// mpi.h, so those count only where the bindings are absent.
bool needs_own_transport(int executable) {
    using namespace std::string_view_literals;
    if (has_name_with(executable, {"MPI_Win_create\0"sv, "MPI_Win_create_dynamic", "MPI_Win_allocate", "MPI_Open_port",
                                   "mpi_win_create", "mpi_win_allocate", "mpi_open_port", "mpi_comm_connect",
                                   "mpi_comm_spawn", "libcaf_"}))
        return true;
    return has_name_with(executable, {"MPI_Comm_connect", "MPI_Comm_spawn"}) &&
           !has_name_with(executable, {"libmpi_cxx"});
}

bool makes_all_mpi_calls_itself(int executable) {
    constexpr std::array kRuntimes{"libmpi.so", "libmpi_cxx.", "libmpi_mpifh.", "libmpi_usempi", "libopen-", "ld-linux",
                                   "libc.",     "libm.",       "libmvec.",      "libpthread.",   "librt.",   "libdl.",
                                   "libgcc_s.", "libstdc++.",  "libgfortran.",  "libquadmath.",  "libgomp."};
    auto is_other_code = [&](auto letters) {
        const std::string_view name(letters.begin(), letters.end());
        if (!name.contains(".so")) return name == "dlopen" || name == "dlsym";
        return std::ranges::none_of(kRuntimes, [&](const char* each) { return name.starts_with(each); });
    };
    return has_name_with(executable, {"libmpi"}) &&
           !ElfReader(executable).among_dynamic_names([&](std::string_view names) {
               return std::ranges::any_of(std::views::split(names, '\0'), is_other_code);
           });
}

bool is_plain_mpich_program(int executable) {
    return has_name_with(executable, {"libmpi"}) &&
           has_name_with(executable, {"libmpich", "libmpi.so.12", "libmpifort.so.12"}) &&
           !needs_own_transport(executable);
}

}  // namespace omx
