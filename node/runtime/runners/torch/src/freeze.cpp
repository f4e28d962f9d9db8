// Makes the weights of a module constants, so that whatever follows from them alone is computed once, and not in each fork.
#include <exception>
#include <torch/csrc/jit/api/module.h>
#include <torch/csrc/jit/passes/freeze_module.h>

extern "C" {

/// Puts the frozen module in its place. If that cannot be done, it stays as it is, and the answer is false.
bool fieldmark_freeze(torch::jit::Module *module) {
  try {
    *module = torch::jit::freeze_module(*module);
    return true;
  } catch (const std::exception &) {
    return false;
  }
}
}
