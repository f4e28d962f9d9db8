// Operations on a TorchScript module that `tch` does not offer; `module.rs` calls them.
#include <cstddef>
#include <exception>
#include <torch/csrc/inductor/aoti_torch/c/shim.h>
#include <torch/csrc/jit/api/module.h>
#include <torch/csrc/jit/passes/freeze_module.h>
#include <torch/version.h>

extern "C" {

/// The versions of the loaded libtorch and of the headers. The two highest bytes are the major and minor version.
uint64_t fieldmark_loaded_version() { return aoti_torch_abi_version(); }
uint64_t fieldmark_compiled_version() { return TORCH_ABI_VERSION; }

/// Puts the frozen module in its place. If that cannot be done, it stays as it is, and the answer is false.
bool fieldmark_freeze(torch::jit::Module *module) {
  try {
    *module = torch::jit::freeze_module(*module);
    return true;
  } catch (const std::exception &) {
    return false;
  }
}

/// Calls `visit` with each argument of `forward` after `self`. Returns false if the module has no such method.
bool fieldmark_arguments(const torch::jit::Module *module, void *context,
                         void (*visit)(void *context, const char *name, size_t length, bool is_texts, bool has_default)) {
  try {
    const auto &arguments = module->get_method("forward").function().getSchema().arguments();
    for (size_t at = 1; at < arguments.size(); ++at) {
      const auto &argument = arguments[at];
      const bool is_texts = argument.type()->annotation_str() == "List[str]";
      visit(context, argument.name().data(), argument.name().size(), is_texts, argument.default_value().has_value());
    }
    return true;
  } catch (const std::exception &) {
    return false;
  }
}
}
