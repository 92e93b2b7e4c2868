package replication

// Measures are a replica's metrics, in the detail that a monitoring system needs. Status has only the totals.
type Measures struct {
	// Values are counters and gauges. A label such as a kind or reason follows a dot: view_changes.restart.
	Values map[string]uint64
	// Histograms are distributions since the start.
	Histograms map[string]Histogram
}

// Histogram is a distribution of values.
type Histogram struct {
	// Bounds ascend. Counts[i] is the number of values above Bounds[i-1] and at most Bounds[i]. Counts has one more
	// element, for the values above all bounds.
	Bounds []float64
	Counts []uint64
	Sum    float64
}

// Measurer is a Replicator with more metrics than its Status has. Measure is safe for concurrent use.
type Measurer interface {
	Measure() Measures
}

// DiskMeter measures disk space for a backend's storage, for example to apply a quota, or to simulate a full disk.
type DiskMeter interface {
	// Measure returns the bytes that may still be written in a directory, and the size of its disk. It is called
	// concurrently.
	Measure(directory string) (free, total uint64, known bool)
}
