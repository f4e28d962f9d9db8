// Functions that the prebuilt RocksDB calls, and that older versions of Snappy and libstdc++ lack.

#include <cstring>
#include <exception>
#include <iostream>
#include <string>

// The Snappy in librocksdb-sys has only the overload with options.
namespace snappy {
class Source;
class Sink;
struct CompressionOptions {
    int level = 1;
};
[[gnu::weak]] std::size_t Compress(Source *reader, Sink *writer, CompressionOptions options);
[[gnu::weak]] std::size_t Compress(Source *reader, Sink *writer) { return Compress(reader, writer, CompressionOptions{}); }
} // namespace snappy

#if _GLIBCXX_RELEASE < 13
// Since GCC 13 the library initialises the standard streams. Including <iostream> does that here.
extern "C" [[gnu::weak]] void _ZSt21ios_base_library_initv() {}

// std::string::_M_replace_cold: replaces `removed` characters at `place`, which `tail` characters follow, with `inserted`
// characters from the same string. The capacity suffices.
extern "C" [[gnu::weak]] void _ZNSt7__cxx1112basic_stringIcSt11char_traitsIcESaIcEE15_M_replace_coldEPcmPKcmm(
    void *, char *place, std::size_t removed, const char *source, std::size_t inserted, std::size_t tail) {
    const std::string copy(source, inserted);
    std::memmove(place + inserted, place + removed, tail);
    std::memcpy(place, copy.data(), inserted);
}
#endif

#if _GLIBCXX_RELEASE < 14
// Called when an exception leaves a noexcept function.
extern "C" [[gnu::weak]] void __cxa_call_terminate(void *) noexcept { std::terminate(); }
#endif
