package main

import "time"

// goBenchmarks returns the published benchmarks that are functions in test files.
func goBenchmarks() []goBenchmark {
	const once = "-test.benchtime 1x"
	return []goBenchmark{
		{
			name: "many-shards", directory: "cmd/viewline", function: "BenchmarkManyShards", rows: manyShardsRows(),
			flags: once, duration: 5 * time.Minute,
		},
		{
			name: "scale-out", directory: "cmd/viewline", function: "BenchmarkScaleOut", rows: scaleOutRows(),
			flags: once, duration: 8 * time.Minute,
		},
		{
			name: "aged", directory: "cmd/viewline", function: "BenchmarkAged", rows: agedRows(),
			flags: once + " -age 3m", duration: 15 * time.Minute,
		},
		{
			name: "moves", directory: "cmd/viewline", function: "BenchmarkMoves", rows: movesRows(),
			flags: once, duration: 12 * time.Minute,
		},
		{
			name: "slow-disk", directory: "shardserver", function: "BenchmarkHotKeysOnASlowDisk", backendless: true,
			flags: once, trialFlags: once, duration: 30 * time.Second, rows: []metricRow{{part: ""}},
		},
		{
			name: "disk", directory: "cmd/viewline", function: "BenchmarkDisk", rows: diskRows(), tablePerPart: true,
			flags: once, duration: 90 * time.Minute,
		},
	}
}

func manyShardsRows() []metricRow {
	return []metricRow{
		{"64", "form-s", "64 shards: forming, s"},
		{"64", "balance-s", "balancing, s"},
		{"256", "form-s", "256 shards: forming, s"},
		{"256", "balance-s", "balancing, s"},
		{"256", "stall-s", "longest time without progress, s"},
	}
}

func scaleOutRows() (rows []metricRow) {
	for _, spread := range [][2]string{{"1", "single-shard"}, {"2", "two-shard"}} {
		part := spread[0]
		rows = append(rows, metricRow{part, "ratio", "**" + spread[1] + " transactions**, 6 nodes : 3 nodes"},
			metricRow{part, "±ratio", "its standard error"})
		for _, nodes := range []string{"3", "6"} {
			suffix := "-" + nodes + "-nodes"
			rows = append(rows, metricRow{part, "commits/s" + suffix, nodes + " nodes: commits/s"})
		}
	}
	return rows
}

func agedRows() []metricRow { return []metricRow{{part: "2m"}, {part: "15s"}} }

func movesRows() []metricRow {
	return []metricRow{
		{"load", "commits/s-no-moves", "commits/s without moves"},
		{"load", "%-of-rate", "rate during moves, %"},
		{"load", "wait-ms-idle", "longest wait in an idle cluster, ms"},
		{"load", "wait-ms-loaded", "longest wait under load, ms"},
		{"load", "wait-ms-loaded-no-moves", "longest wait under load without moves, ms"},
		{"size", "s-for-a-tenth", "moving 64 MiB, s"},
		{"size", "s", "moving 640 MiB, s"},
		{"size", "RSS-MiB", "RSS, MiB"},
		{"size", "extra-RSS-MiB", "extra RSS, MiB"},
	}
}

func diskRows() []metricRow {
	return []metricRow{
		{"node", "keys/s-loading", "loading in key order, keys/s"},
		{"node", "RSS-MiB", "peak RSS after 15 minutes of uniform transactions, MiB"},
		{"node", "commits/s", "commits/s during those transactions"},
		{"node", "disk-MiB", "data files, MiB"},
		{"node", "s-after-kill", "first commit after `kill -9`, slowest of three, s"},
		{"node", "%-small-page-cache", "throughput with a tenth of the data in the page cache, %"},
		{part: "queue"},
		{"cluster", "commits/s-uniform", "commits/s, uniform"},
		{"cluster", "%-uniform", "uniform throughput, % of that with 100,000 keys in memory"},
		{"cluster", "%-zipf", "throughput at Zipf 0.99, % of that in memory"},
		{"cluster", "s-catching-up", "catching up after an outage of two minutes at 5,000 puts/s, s"},
		{"cluster", "s-replacing", "replacing a node under load, s"},
		{"cluster", "%-replacing", "throughput during the replacement, % of that before and after"},
		{"cluster", "RSS-MiB", "peak RSS, MiB"},
		{"values", "commits/s-uniform", "commits/s"},
		{"values", "%-uniform", "throughput, % of that with 256 keys in memory"},
		{"values", "RSS-MiB", "peak RSS, MiB"},
	}
}
