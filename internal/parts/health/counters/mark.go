package counters

// HighWaterMark returns the largest timestamp that a replica of the coordinator may issue.
func HighWaterMark(values map[string]uint64) uint64 { return values["mark"] }
