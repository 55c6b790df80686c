// The numbers of calls that the C library's headers may be too old for.
#pragma once
#include <sys/syscall.h>

namespace omx::test {

constexpr long kEpollPwait2 = 441, kQuotactlFd = 443, kLandlockAddRule = 445, kCachestat = 451, kStatmount = 457,
               kListmount = 458, kLsmGetSelfAttr = 459, kLsmListModules = 461, kGetxattrat = 464, kListxattrat = 465,
               kFileGetattr = 468, kListns = 470;

}  // namespace omx::test
