package bench

import (
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func value(numbers ...uint64) (data []byte) {
	for _, n := range numbers {
		data = binary.BigEndian.AppendUint64(data, n)
	}
	return data
}

// TestInvariants: each workload finds final values that its operations cannot have left.
func TestInvariants(t *testing.T) {
	counted := func() *counter {
		w := &counter{}
		w.added.Store(5)
		return w
	}
	appended := func() *appender {
		w := &appender{seen: map[uint64]bool{}}
		w.appended.Store(3)
		return w
	}
	passed := func(added, taken uint64) *queued {
		w := &queued{}
		w.added.Store(added)
		w.taken.Store(taken)
		return w
	}
	accounts := func() *transfer { return &transfer{options: Options{Keys: 2}} }
	bounded := func() *transfer { return &transfer{options: Options{Keys: 2, Bounded: true}} }
	for name, c := range map[string]struct {
		workload kindWorkload
		final    [][]byte
		message  string
	}{
		"counter":                {counted(), [][]byte{value(2), value(3)}, ""},
		"an increment is lost":   {counted(), [][]byte{value(2), value(2)}, "the counters show 4, but 5 increments committed"},
		"transfer":               {accounts(), [][]byte{value(1), value(1999)}, ""},
		"money is made":          {accounts(), [][]byte{value(1), value(2000)}, "the accounts hold 2001 together, and held 2000 before the run"},
		"an account is gone":     {accounts(), [][]byte{value(1), nil}, "the accounts hold 1 together"},
		"bounded transfer":       {bounded(), [][]byte{[]byte("0"), []byte("2000")}, ""},
		"an overdraft":           {bounded(), [][]byte{[]byte("-1"), []byte("2001")}, "the accounts hold 2001 together"},
		"append":                 {appended(), [][]byte{value(2, 1<<32|1, 1<<32|2), value(1, 2<<32|1)}, ""},
		"an entry is lost":       {appended(), [][]byte{value(2, 1, 2)}, "the lists have 2 entries, but 3 were appended"},
		"an entry is twice":      {appended(), [][]byte{value(3, 1, 2, 2)}, "list 0 has entry 2 of caller 0 twice or out of order"},
		"entries change places":  {appended(), [][]byte{value(3, 1, 3, 2)}, "list 0 has entry 2 of caller 0 twice or out of order"},
		"queue":                  {passed(5, 5), nil, ""},
		"an item is taken twice": {passed(5, 6), nil, "their numbers add up to 6, not to 5"},
		"an entry is in 2 lists": {appended(), [][]byte{value(2, 1, 2), value(1, 2)}, "list 1 has entry 2 of caller 0 twice or out of order"},
	} {
		t.Run(name, func(t *testing.T) {
			for key, final := range c.final {
				c.workload.final(key, final)
			}
			if err := c.workload.audit(); c.message == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.message)
			}
		})
	}
}

// TestPace: in an open loop an operation counts from when it was due, although its caller was busy then.
func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		p, over := newPace(10, began), make(chan struct{})
		for i, busy := range []time.Duration{0, 350 * time.Millisecond, 0, 0, 0} {
			start, more := p.next(over)
			require.True(t, more)
			require.Equal(t, time.Duration(i)*100*time.Millisecond, start.Sub(began))
			time.Sleep(busy)
		}
		require.Equal(t, 450*time.Millisecond, time.Since(began))
		time.AfterFunc(10*time.Millisecond, func() { close(over) })
		_, more := p.next(over)
		require.False(t, more)
	})
}

// TestTimeline: operations count where they end, and a stall at the end of the measured part shows in the latency.
func TestTimeline(t *testing.T) {
	line := newTimeline(time.Second)
	now := time.Unix(1000, 0)
	at := func(millis int) time.Time { return now.Add(time.Duration(millis) * time.Millisecond) }
	done := func(begun, ended int) { line.done(at(begun), at(begun), at(ended), outcome{}) }
	done(-50, -10) // in the warm-up
	line.begin(now)
	done(-50, 10) // it began in the warm-up
	done(10, 40)
	done(100, 250)
	line.end(at(1000))
	done(900, 4000)
	series := line.series(time.Second)
	require.Equal(t, []uint64{2, 0, 1, 0, 0, 0, 0, 0, 0, 0}, series.Commits)
	require.Equal(t, 150*time.Millisecond, series.Worst[2])
	require.InDelta(t, 30*time.Millisecond, series.P50[0], float64(time.Millisecond))
	require.Equal(t, []time.Duration{60 * time.Millisecond, 0, 150 * time.Millisecond}, series.P99[:3])
	require.Equal(t, &Sample{Finished: 3, Unfinished: 1, P99IsLowerBound: true, MaxIsLowerBound: true},
		line.latency.sample())
	require.InDelta(t, 3.1, line.latency.quantile(1).Seconds(), 0.01)
}

// TestTimelineOfAnOpenLoopThatIsTooFast: all that the callers get done was due before the measured part, and has waited since.
func TestTimelineOfAnOpenLoopThatIsTooFast(t *testing.T) {
	line := newTimeline(time.Second)
	now := time.Unix(1000, 0)
	line.begin(now)
	line.done(now.Add(-time.Second), now.Add(time.Second/2), now.Add(time.Second), outcome{})
	require.InDelta(t, 2, line.latency.quantile(0.5).Seconds(), 0.01)
}

// The rate of a 15-minute run falls by a third, while one node's memory has a short peak.
func TestTimelineOfALongRun(t *testing.T) {
	const duration = 15 * time.Minute
	line, began := newTimeline(duration), time.Unix(1000, 0)
	line.begin(began)
	for at := time.Duration(0); at < duration; at += 50 * time.Millisecond {
		now := began.Add(at)
		for range 3 - int(at/(10*time.Minute)) {
			line.done(now, now, now, outcome{})
		}
		sizes := map[string]uint64{"a": 100, "b": 200}
		if at == 5*time.Minute {
			sizes["a"] = 900
		}
		line.sampleMemory(now, sizes)
	}
	series := line.series(duration)
	require.Len(t, series.Commits, intervalsMax)
	require.Equal(t, Trend{Window: time.Minute, First: 60, Last: 40, Ratio: 40.0 / 60}, series.trend(duration))
	require.Equal(t, []uint64{100, 900, 100}, series.RSS["a"][199:202])
	require.EqualValues(t, 900, series.peakRSS())
}

// workloadA is YCSB's file as it is published, without the licence.
const workloadA = "# Yahoo! Cloud System Benchmark\r\n# Workload A: Update heavy workload\r\n\r\nrecordcount=1000\r\noperationcount=1000\r\n" +
	"workload=site.ycsb.workloads.CoreWorkload\r\n\r\nreadallfields=true\r\n\r\nreadproportion=0.5\r\nupdateproportion=0.5\r\nscanproportion=0\r\n" +
	"insertproportion=0\r\n\r\nrequestdistribution=zipfian\r\n"

// template has the properties of YCSB's workload_template whose values are not those of workload A.
const template = workloadA + "operationcount=3000000\ninsertstart=0\nfieldcount=10\nfieldlength=100\nwriteallfields=false\n" +
	"fieldlengthdistribution=constant\nreadmodifywriteproportion=0\nmaxscanlength=1000\nscanlengthdistribution=uniform\ninsertorder=hashed\n" +
	"hotspotdatafraction=0.2\nhotspotopnfraction=0.8\ntable=usertable\nmeasurementtype=histogram\nhistogram.buckets=1000\n" +
	"maxscanrate=1\ntimeseries.granularity=1000\ncore_workload_insertion_retry_limit = 0\n"

// workloadE has the lines of YCSB's file in which it differs from workload A.
const workloadE = workloadA + "readproportion=0\nupdateproportion=0\nscanproportion=0.95\ninsertproportion=0.05\n" +
	"maxscanlength=100\nscanlengthdistribution=uniform\n"

func TestParseYCSB(t *testing.T) {
	want, err := YCSBOf("A")
	require.NoError(t, err)
	for name, text := range map[string]string{
		"as published":               workloadA,
		"byte-order mark":            "\ufeff" + workloadA,
		"carriage returns":           strings.ReplaceAll(workloadA, "\n", ""),
		"UTF-16":                     "\xff\xfe" + strings.Join(strings.Split(workloadA, ""), "\x00") + "\x00",
		"a comment in Latin-1":       "# M\xfcller\n" + workloadA,
		"a backslash at the end":     workloadA + "requestdistribution=latest\nrequestdistribution=zipfian\\",
		"all properties":             template,
		"other separators":           strings.ReplaceAll(strings.ReplaceAll(workloadA, "=0.5", " : 0.5"), "recordcount=", "recordcount "),
		"a continued name":           strings.ReplaceAll(workloadA, "readproportion=", "read\\\r\n  proportion="),
		"a comment with a backslash": strings.ReplaceAll(workloadA, "readproportion=", "# C:\\\nreadproportion="),
		"a continuation line":        strings.ReplaceAll(workloadA, "readproportion=0.5", "readproportion=\\\r\n  0.5"),
		"no expansion":               workloadA + "table=${table}\n",
		"of one database":            workloadA + "etcd.endpoints=localhost:1\n",
	} {
		got, err := ParseYCSB(strings.NewReader(text))
		require.NoError(t, err, name)
		require.Equal(t, want, got, name)
	}
	for text, message := range map[string]string{
		"\nreadproportoin=0.5":         `readproportoin: not a property of YCSB's core workload`,
		"recordcount=5\nRecordCount=7": "RecordCount: not a property of YCSB's core workload; did you mean recordcount?",
		"readproportion=half":          `readproportion: "half" is not a number from 0 to 1`,
		"recordcount=0":                `recordcount: "0" is not a number from 1 to 100000000`,
		"requestdistribution=normal":   `"normal" is not one of [uniform zipfian latest hotspot exponential sequential]`,
		"":                             "the file is empty",
		"clients in eu":                "has no property of a YCSB workload",
		"r\x00e\x00":                   "line 1 has zero bytes",
		"requestdistribution=exponential\nexponential.percentile=100":                "below 100",
		"fieldlengthdistribution=uniform\nminfieldlength=101":                        "a field has 101 to 100 bytes",
		"workload=site.ycsb.workloads.RestWorkload":                                  "is not YCSB's core workload",
		"scanproportion=0.05\nreadproportion=0.9\nscanlengthdistribution=latest":     `scanlengthdistribution: "latest" is not one of [uniform zipfian]`,
		"scanproportion=0.05\nreadproportion=0.9\nmaxscanlength=9\nminscanlength=10": "a scan returns 10 to 9 records",
		"readproportion=0.5\nupdateproportion=0.1":                                   "add up to 0.6, not 1",
		"fieldlength=1000000\nfieldcount=10":                                         "exceeds 1048576 bytes",
		"recordcount":                                                                `recordcount: "" is not a number`,
		"fieldlengthdistribution=histogram":                                          `"histogram" is not one of [constant uniform zipfian]`,
		"table=t\n" + strings.Repeat("x", 1<<17):                                     "line 2: bufio.Scanner: token too long",
	} {
		_, err := ParseYCSB(strings.NewReader(text))
		require.ErrorIs(t, err, ErrOptions, text)
		require.ErrorContains(t, err, message)
	}
	want, err = YCSBOf("e")
	require.NoError(t, err)
	got, err := ParseYCSB(strings.NewReader(workloadE))
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func FuzzParseYCSB(f *testing.F) {
	f.Add(workloadA)
	f.Add("a=\\\n\\\n=b")
	f.Fuzz(func(t *testing.T, text string) {
		if workload, err := ParseYCSB(strings.NewReader(text)); err == nil {
			require.NoError(t, workload.validate())
		} else {
			require.ErrorIs(t, err, ErrOptions)
		}
	})
}

func TestSeriesIncludesAnOperationAtItsVeryEnd(t *testing.T) {
	line, began := newTimeline(time.Second), time.Now()
	line.begin(began)
	line.done(began, began, began.Add(200*time.Millisecond), outcome{})
	require.Equal(t, []uint64{0, 1}, line.series(200*time.Millisecond).Commits)
}
