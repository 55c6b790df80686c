// Tells from a program's dynamic symbols how it uses MPI.
#pragma once

namespace omx {

// Whether it makes windows or connects to other MPI jobs. Either may fail with another transport.
bool needs_own_transport(int executable);
// Whether it is linked with Open MPI, and has no other library but those of its language.
bool makes_all_mpi_calls_itself(int executable);
// Whether it is linked with MPICH, and any transport will do.
bool is_plain_mpich_program(int executable);

}  // namespace omx
