// Package program is the common part of the programs that package costs measures. Each links only one store.
package program

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"time"
)

const batchKeys, valueBytes = 1000, 100

// Store is an open store.
type Store interface {
	// Put writes the keys in one durable transaction.
	Put(keys []string, values [][]byte) error
	Get(key string) ([]byte, error)
	Close() error
}

// Opener opens a store. memory is a limit in bytes, or 0.
type Opener func(directory string, memory int64) (Store, error)

// Result is what a program prints, as JSON.
type Result struct {
	// UseMillis is the time from opening the store until its last call has returned. TotalMillis includes closing it.
	UseMillis, TotalMillis float64
	PeakMiB                float64
	// These are measured after the idle time, for a further fifth of it.
	IdleBytesPerSecond, IdleCPUPercent float64
}

// Main opens the store, does what the flags say, and closes it.
func Main(open Opener) {
	directory := flag.String("directory", "", "of the store")
	memory := flag.Int64("memory", 0, "limit in bytes")
	puts := flag.Int("put", 0, "write this many keys; without any, read the first")
	idle := flag.Duration("idle", 0, "then wait for this long")
	flag.Parse()
	began := time.Now()
	store, err := open(*directory, *memory)
	check(err)
	check(use(store, *puts))
	result := Result{UseMillis: time.Since(began).Seconds() * 1000}
	if *idle > 0 {
		time.Sleep(*idle)
		result.measureIdle(*idle / 5)
	}
	check(store.Close())
	result.TotalMillis = time.Since(began).Seconds() * 1000
	result.PeakMiB = processCounter("status", "VmHWM:") / 1024
	check(json.NewEncoder(os.Stdout).Encode(result))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func key(i int) string { return fmt.Sprintf("key/%09d", i) }

func use(store Store, puts int) error {
	if puts == 0 {
		value, err := store.Get(key(0))
		if err == nil && len(value) != valueBytes {
			return errors.New("the first key has a wrong value")
		}
		return err
	}
	random := rand.NewChaCha8([32]byte{})
	for first := 0; first < puts; first += batchKeys {
		keys := make([]string, min(batchKeys, puts-first))
		values := make([][]byte, len(keys))
		for i := range keys {
			keys[i] = key(first + i)
			values[i] = make([]byte, valueBytes)
			_, _ = random.Read(values[i]) // it never fails
		}
		if err := store.Put(keys, values); err != nil {
			return err
		}
	}
	return nil
}

func (r *Result) measureIdle(window time.Duration) {
	written := processCounter("io", "write_bytes:")
	used := cpuTime()
	time.Sleep(window)
	r.IdleCPUPercent = 100 * (cpuTime() - used).Seconds() / window.Seconds()
	r.IdleBytesPerSecond = (processCounter("io", "write_bytes:") - written) / window.Seconds()
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// processCounter reads a number from a file in Linux's /proc/self.
func processCounter(file, label string) (value float64) {
	text, err := os.ReadFile("/proc/self/" + file)
	check(err)
	_, rest, _ := strings.Cut(string(text), label)
	_, err = fmt.Sscan(rest, &value)
	check(err)
	return value
}
