package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// The kinds of work that cost CPU time.
const (
	workMessage   = iota // a gRPC message, sent or received; it carries a batch
	workRequest          // a request to a shard; at a client, any request
	workTimestamp        // a request to the coordinator
	workEntry            // a log entry at one replica: storing and applying it
	workFsync
	workKiB // of replication messages, sent or received
	workKinds
)

// vector has a number for each kind of work: an amount, or the CPU microseconds of one unit.
type vector [workKinds]float64

func (v vector) dot(other vector) (sum float64) {
	for kind := range v {
		sum += v[kind] * other[kind]
	}
	return sum
}

// usage is the work of one or more processes, and their CPU time.
type usage struct {
	Work   vector  `json:"work"`
	Micros float64 `json:"cpu_us"`
}

// plus returns u + factor*other.
func (u usage) plus(factor float64, other usage) usage {
	for kind := range u.Work {
		u.Work[kind] += factor * other.Work[kind]
	}
	u.Micros += factor * other.Micros
	return u
}

// costs is the calibrated model.
type costs struct {
	Node   vector `json:"node_us"`
	Client vector `json:"client_us"`
	// A synced write occupies the disk for Fsync, plus PerKiB for each KiB.
	Fsync  time.Duration `json:"fsync_ns"`
	PerKiB time.Duration `json:"disk_kib_ns"`
}

// fit returns the non-negative unit costs that minimize the squared relative error of the samples' CPU times. It uses
// coordinate descent.
func fit(samples []usage) (unit vector) {
	for range 20_000 {
		for kind := range unit {
			var slope, curvature float64
			for _, s := range samples {
				x := s.Work[kind] / s.Micros
				slope += x * (1 - unit.dot(s.Work)/s.Micros)
				curvature += x * x
			}
			if curvature > 0 {
				unit[kind] = max(0, unit[kind]+slope/curvature)
			}
		}
	}
	return unit
}

// measureDisk derives the disk's costs from the median times of small and large synced overwrites.
func measureDisk(directory string) (fsync, perKiB time.Duration, err error) {
	file, err := os.Create(filepath.Join(directory, "disk"))
	if err != nil {
		return 0, 0, err
	}
	median := func(kib int) time.Duration {
		data, times := bytes.Repeat([]byte{1}, kib<<10), make([]time.Duration, 101)
		for i := range times {
			began := time.Now()
			_, failure := file.WriteAt(data, 0)
			err = errors.Join(err, failure, file.Sync())
			times[i] = time.Since(began)
		}
		slices.Sort(times)
		return times[len(times)/2]
	}
	large, small := median(257), median(1)
	return small, max(0, large-small) / 256, errors.Join(err, file.Close())
}
