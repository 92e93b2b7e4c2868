package diskspace

// FitsCompaction reports whether AdmitCompaction would accept this many bytes now.
func (g *Gauge) FitsCompaction(bytes int64) bool {
	free, total, known := Of(g.Directory, g.Meter)
	return !known || free >= compactionReserves*Reserved(total)+uint64(bytes)
}
