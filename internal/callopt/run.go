package callopt

// Run tells the layers above the clerk whether a transaction is a run of Update. Embedding it adds no exported name.
type Run struct{ retried bool }

// RunOfUpdate returns the Run of a transaction that is retried after a conflict.
func RunOfUpdate() Run { return Run{retried: true} }

func (r Run) isRetried() bool { return r.retried }

// IsRetried reports whether a transaction, which embeds a Run, is retried after a conflict.
func IsRetried(tx interface{ isRetried() bool }) bool { return tx.isRetried() }
