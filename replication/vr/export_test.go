package vr

// DeferredBatchesMax is the limit of a primary's deferred writes.
const DeferredBatchesMax = deferredBatchesMax
