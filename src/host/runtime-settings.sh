# Defines the runtime's settings for every way of starting the server (decision 0032). A value in the environment takes precedence.
# Shell scripts source this file, and runtime-settings.ts parses it, so each setting must have exactly this form.

# The most expensive JIT tier starts late.
export BUN_JSC_thresholdForFTLOptimizeAfterWarmUp="${BUN_JSC_thresholdForFTLOptimizeAfterWarmUp:-1000000}"

# Compiled code is kept while the server is idle.
export BUN_JSC_codeBlockAgingLeaseMultiplier="${BUN_JSC_codeBlockAgingLeaseMultiplier:-1000000}"
export BUN_IDLE_GC_SECONDS="${BUN_IDLE_GC_SECONDS:-0}"

# The server triggers most garbage collections itself (decision 0053).
export BUN_GC_TIMER_INTERVAL="${BUN_GC_TIMER_INTERVAL:-10000}"

# The allocator searches its pages for free space once a second, instead of ten times.
export MIMALLOC_PURGE_HOLES_MIN_INTERVAL="${MIMALLOC_PURGE_HOLES_MIN_INTERVAL:-1000}"

# With a large pool, whose threads start on demand, disk I/O needs no threads of its own (decision 0089).
export UV_THREADPOOL_SIZE="${UV_THREADPOOL_SIZE:-128}"
