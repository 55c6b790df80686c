#include <doctest/doctest.h>

#include "loader/blobs.h"
#include "protocol/security/hex.h"
#include "protocol/security/sha256.h"

using namespace omx;

// loader/vdso/vdso.S says why it must stay so.
TEST_CASE("the vDSO has the bytes of release 0.4.0") {
    Sha256 digest;
    digest.add(our_vdso());
    CHECK(to_hex(digest.finish()) == "1523d8a03bda3f8a8a5f63a3965cffa053d01ac41304674d196343c04d2fea20");
}
