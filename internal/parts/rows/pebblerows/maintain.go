package pebblerows

import (
	"cmp"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/rows"
)

const (
	// surveyDelay lets the checkpoint of a fold end, and a series of changes accumulate.
	surveyDelay = 100 * time.Millisecond
	// idleSurveyInterval is how soon an idle store notices that the disk has become nearly full.
	idleSurveyInterval = 10 * time.Second
	// A survey stops sampling at sampleBytesMax. Unless the disk is nearly full, the next one waits for samplePause.
	sampleBytesMax = 32 << 20
	samplePause    = time.Second

	// Further writes may make Pebble replace a wasteful table anyway. Its rewrite therefore waits until it has
	// settledAge, unless the disk is nearly full, or 1/urgentWasteShare of the store is dead.
	settledAge       = time.Minute
	urgentWasteShare = 3

	// At least mergeTablesMin small tables are merged, of which none has more than 1/mergeGrowth of the bytes. A row
	// is therefore merged only a few times.
	mergeTablesMin = 16
	mergeGrowth    = 4
)

func (s *store) signalChange() { env.Notify(s.changed) }

// maintain keeps the sizes current, and rewrites tables that are partly dead or small, until the store is unusable.
// Pebble alone would do so only when further writes overlap them.
func (s *store) maintain() {
	usages := map[int64]*usage{}
	for s.err() == nil {
		select {
		case <-s.changed:
			env.Pause(s.ctx, surveyDelay)
		case <-time.After(idleSurveyInterval):
		case <-s.ctx.Done():
		}
		batches := s.batches.Load()
		tables, err := s.listTables()
		if err != nil {
			return
		}
		var readBytes int64
		usages, readBytes = s.survey(tables, usages)
		s.updateSizes(tables, batches)
		if next := cmp.Or(s.mostWasteful(tables), s.smallRun(tables)); next != nil && !s.hasOldView(batches) {
			s.rewrite(tables, next)
		}
		if readBytes >= sampleBytesMax {
			if !s.engine.space.Low() {
				env.Pause(s.ctx, samplePause)
			}
			s.signalChange()
		}
	}
}

// totals returns the size of tables, and how much of that is dead.
func totals(tables []*placedTable) (bytes, deadBytes int64) {
	for _, t := range tables {
		bytes, deadBytes = bytes+t.size, deadBytes+min(t.deadBytes, t.size)
	}
	return bytes, deadBytes
}

// updateSizes sets the store's sizes, unless a batch was ingested since the tables were listed.
func (s *store) updateSizes(tables levels, batches int64) {
	s.sizing.Lock()
	defer s.sizing.Unlock()
	if s.batches.Load() != batches {
		return
	}
	all := slices.Concat(tables...)
	bytes, deadBytes := totals(all)
	s.diskBytes.Store(bytes)
	var count, rowBytes int64
	for _, t := range all {
		if !t.described {
			return
		}
		count, rowBytes = count+t.rows, rowBytes+t.rowBytes
	}
	live := 1 - float64(deadBytes)/float64(max(bytes, 1))
	s.rows.Store(int64(float64(count) * live))
	s.rowBytes.Store(int64(float64(rowBytes) * live))
}

// mostWasteful returns the table with the most dead bytes among those that are worth a rewrite, or nil. The same share
// must be dead in all that the rewrite reads, or in the whole store.
func (s *store) mostWasteful(tables levels) (worst *placedTable) {
	all, share := slices.Concat(tables...), s.wasteShare()
	storeBytes, storeDeadBytes := totals(all)
	urgent := share == rows.FullWasteShare || storeDeadBytes > storeBytes/urgentWasteShare
	for _, t := range all {
		waits := !urgent && time.Since(t.foundAt) < settledAge
		if waits || t.deadBytes <= t.size/share || worst != nil && t.deadBytes <= worst.deadBytes {
			continue
		}
		if bytes, deadBytes := totals(tables.inputs(t.span)); deadBytes > bytes/share || storeDeadBytes > storeBytes/share {
			worst = t
		}
	}
	return worst
}

// smallRun returns the span and level of adjacent tables that together fit into one, or nil. Pebble itself limits the
// tables of level 0.
func (s *store) smallRun(tables levels) *placedTable {
	bytesMax := s.engine.options.tableBytes
	for _, level := range tables[1:] {
		for first := range level {
			run, count, largest := placedTable{span: level[first].span, level: level[first].level}, int64(0), int64(0)
			for _, t := range level[first:] {
				if run.size+t.size > bytesMax || t.from[0] != run.from[0] {
					break
				}
				run.to, run.size, count, largest = t.to, run.size+t.size, count+1, max(largest, t.size)
			}
			if count < mergeTablesMin || largest > run.size/mergeGrowth {
				continue
			}
			if bytes, _ := totals(tables.inputs(run.span)); bytes <= count*bytesMax/mergeGrowth {
				return &run
			}
		}
	}
	return nil
}

// hasOldView reports whether a view precedes one of the batches. A rewrite would keep the dead rows that it reads.
func (s *store) hasOldView(batches int64) bool {
	for _, value := range s.handles.Range {
		if viewBatches, isView := value.(int64); isView && viewBatches < batches {
			return true
		}
	}
	return false
}

// rewrite compacts a span of a level. After a failure, a later survey tries again.
func (s *store) rewrite(tables levels, target *placedTable) {
	// Replaced tables stay on the disk until the next checkpoint, so a series of rewrites could fill it.
	bytes, deadBytes := totals(tables.inputs(target.span))
	if s.needsCheckpoint() && !s.engine.space.FitsCompaction(s.fs.pinnedBytes.Load()+bytes-deadBytes) {
		return
	}
	// Pebble rewrites a table only to merge a higher one into it.
	covers := func(t *placedTable) bool { return t.level < target.level && t.covers(target.span) }
	if slices.ContainsFunc(tables.above(target), covers) || s.ingestMarker(target.span) == nil {
		// Close waits for this goroutine, and backgroundFailed gets the error.
		_ = s.db.Compact(s.ctx, []byte(target.from), []byte(target.to), false)
	}
}

// needsCheckpoint reports whether the replaced tables that the last checkpoint links justify another one.
func (s *store) needsCheckpoint() bool {
	return s.fs.pinnedBytes.Load() > s.diskBytes.Load()/s.wasteShare()
}

func (s *store) wasteShare() int64 {
	if s.engine.space.Low() {
		return rows.FullWasteShare
	}
	return rows.WasteShare
}
