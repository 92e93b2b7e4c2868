package clerk

// RecordedKeys returns how many reads and results of scans a transaction keeps.
func RecordedKeys(tx *Txn) (count int) {
	for _, scan := range tx.set.Scans {
		count += len(scan.Found)
	}
	return count + tx.set.Reads.Len()
}

// BeginSpeculative starts a transaction that reads like a run of Update with a Speculative clerk.
func BeginSpeculative(c *Clerk) *Txn { return c.newTxn(noView) }
