package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/admin/backup/bucket"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const (
	keptNights = 7
	exitKilled = 137
	jobNode    = "127.0.0.1:9001"
)

// flakyBucket answers S3 requests in memory. fault, if set, says whether a request takes effect, and whether it fails.
type flakyBucket struct {
	handler http.Handler
	fault   func(*http.Request) (applies, fails bool)
}

func (b flakyBucket) RoundTrip(r *http.Request) (*http.Response, error) {
	applies := true
	var fails bool
	if b.fault != nil {
		applies, fails = b.fault(r)
	}
	response := httptest.NewRecorder()
	if applies {
		r = r.Clone(r.Context())
		r.Header.Set("Content-Length", strconv.FormatInt(r.ContentLength, 10))
		b.handler.ServeHTTP(response, r)
	}
	if fails {
		response = httptest.NewRecorder()
		response.WriteHeader(http.StatusForbidden)
	}
	return response.Result(), nil
}

// nightlyBackups runs the steps of a scheduler with faults, and judges the bucket after each.
type nightlyBackups struct {
	*testing.T
	random   *rand.Rand
	handler  http.Handler
	store    backup.Store // without faults
	withNode func(func())

	faultRate      float64 // of a step
	refusesDeletes bool
	night          int
	nightOf        map[string]int // for the only file of each undamaged backup that was ever listed
	lost           error
}

// nodeOnDemand returns a function that runs a store during a call. An idle one would make virtual days expensive.
func nodeOnDemand(t *testing.T, backend string) func(func()) {
	t.Setenv("VIEWLINE_COORDINATORS", jobNode)
	directory := tempdir.New(t)
	return func(use func()) {
		defer startInProcess(t, directory, jobNode, "--backend", backend)()
		eventually(t, "add", "starts", "1")
		use()
	}
}

func newNightlyBackups(t *testing.T, seed int) *nightlyBackups {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	memory := s3mem.New()
	require.NoError(t, memory.CreateBucket("backups"))
	handler := gofakes3.New(memory, gofakes3.WithTimeSkewLimit(0)).Server()
	store, err := bucket.Open(jobLocation, bucket.Options{Insecure: true, Transport: flakyBucket{handler: handler}})
	require.NoError(t, err)
	return &nightlyBackups{
		T: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), handler: handler, store: store,
		withNode: nodeOnDemand(t, []string{"vr", "raft"}[seed%2]), nightOf: map[string]int{},
	}
}

// step runs a command. A fault strikes at one of its requests, or a kill after the last.
func (n *nightlyBackups) step(arguments []string) (code int) {
	var fault string
	if n.random.Float64() < n.faultRate {
		fault = []string{"kill", "kill", "interrupt", "refusal", "lost response", "no cluster"}[n.random.IntN(6)]
	}
	ctx, cancel := context.WithCancel(n.Context())
	defer cancel()
	untilFault := 1 + n.random.IntN(20)
	objects := flakyBucket{n.handler, func(r *http.Request) (applies, fails bool) {
		untilFault--
		if untilFault == 0 && (fault == "kill" || fault == "interrupt") {
			cancel()
		}
		refused := (fault == "kill" && untilFault <= 0) || (fault == "refusal" && untilFault == 0) ||
			(n.refusesDeletes && r.Method == http.MethodDelete)
		return !refused, refused || (fault == "lost response" && untilFault == 0)
	}}
	var errs strings.Builder
	command := func() {
		code = run(ctx, arguments, cli.Streams{Out: io.Discard, Err: &errs, Network: network, ObjectStore: objects})
	}
	if slices.Index(arguments, jobLocation) == 1 && fault != "no cluster" {
		n.withNode(command)
	} else {
		command()
	}
	if fault == "kill" {
		code = exitKilled
	}
	n.Logf("night %d: %.12s with fault %q exits with %d: %s", n.night, arguments, fault, code, &errs)
	n.judge()
	return code
}

// intact returns the files of the listed backups that a restore could use.
func (n *nightlyBackups) intact() (names []string) {
	manifest, damage, err := backup.Verify(n.Context(), n.store, nil)
	if errors.Is(err, backup.ErrNone) {
		return nil
	}
	require.NoError(n, err)
	for _, b := range manifest.Backups {
		require.Len(n, b.Files, 1)
		if !strings.Contains(fmt.Sprint(damage), b.Files[0].Name) {
			names = append(names, b.Files[0].Name)
		}
	}
	return names
}

// judge lets a backup disappear only when keptNights later nights have an intact one.
func (n *nightlyBackups) judge() {
	intact := n.intact()
	var nights []int
	for _, name := range intact {
		if n.nightOf[name] == 0 {
			n.nightOf[name] = n.night
		}
		nights = append(nights, n.nightOf[name])
	}
	nights = slices.Compact(nights)
	for name, night := range n.nightOf {
		if slices.Contains(intact, name) {
			continue
		}
		if len(nights) < keptNights || nights[len(nights)-keptNights] <= night {
			n.lost = fmt.Errorf("night %d has lost the backup of night %d, and keeps %v", n.night, night, nights)
		}
		delete(n.nightOf, name)
	}
}

func (n *nightlyBackups) damage(name string) {
	delete(n.nightOf, name)
	if n.random.IntN(2) == 0 {
		require.NoError(n, n.store.Remove(n.Context(), name))
	} else {
		require.NoError(n, n.store.Write(n.Context(), name, []byte("altered")))
	}
}

// runTwoWeeks returns the first loss of a backup. The last night has no faults.
func (n *nightlyBackups) runTwoWeeks(schedule scheduler) error {
	const nights, day = 14, 24 * time.Hour
	for n.night = 1; n.night <= nights && n.lost == nil; n.night++ {
		time.Sleep(time.Until(time.Now().Truncate(day).Add(day + 3*time.Hour)))
		n.faultRate = []float64{0, 0.3, 0.6}[n.random.IntN(3)]
		n.refusesDeletes = n.random.IntN(3) == 0
		if n.night == nights {
			n.faultRate = 0
			n.refusesDeletes = false
		}
		if intact := n.intact(); len(intact) > 0 && n.random.IntN(8) == 0 {
			n.damage(intact[n.random.IntN(len(intact))])
		}
		if schedule(n.T, n.step) || n.faultRate == 0 {
			intact := n.intact()
			require.NotEmpty(n, intact)
			require.Equal(n, n.night, n.nightOf[intact[len(intact)-1]], "the night has no backup")
		}
	}
	return n.lost
}

func TestTwoWeeksOfScheduledBackups(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, c := range []struct {
		name        string
		schedule    scheduler
		seeds, most int
	}{
		{"chart", readChartJob(t, "current"), testutil.Size(1, 16), keptNights},
		{"systemd", readDailyScript(t, "BACKUP.md"), testutil.Size(0, 2), keptNights + 1},
		{"Compose", readDailyScript(t, "CONTAINERS.md"), testutil.Size(0, 2), keptNights + 1},
	} {
		for seed := range c.seeds {
			testutil.RunVirtual(t, fmt.Sprint(c.name, " seed ", seed), func(t *testing.T) {
				n := newNightlyBackups(t, seed)
				require.NoError(t, n.runTwoWeeks(c.schedule))
				require.LessOrEqual(t, len(n.intact()), c.most)
				manifest, err := backup.ReadManifest(t.Context(), n.store)
				require.NoError(t, err)
				files, err := n.store.List(t.Context())
				require.NoError(t, err)
				require.LessOrEqual(t, len(files), len(manifest.Backups)+1, "unused files remain")
			})
		}
	}
}

func TestTwoWeeksLoseBackupsWithoutTheIdempotencyKey(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, schedule := range map[string]scheduler{
		"1.2.0":                   readChartJob(t, "1.2.0", "prune,", "prune, --insecure,"), // or it would never prune
		"only the failure policy": readChartJob(t, "current", "VIEWLINE_IDEMPOTENCY_KEY", "UNUSED"),
	} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			lost := newNightlyBackups(t, 0).runTwoWeeks(schedule)
			require.ErrorContains(t, lost, "has lost the backup")
			t.Log(lost)
		})
	}
}

func TestBackupsWithoutThePermissionToDelete(t *testing.T) {
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		n := newNightlyBackups(t, 0)
		objects := flakyBucket{n.handler, func(r *http.Request) (applies, fails bool) {
			return r.Method != http.MethodDelete, r.Method == http.MethodDelete
		}}
		want := func(code int, message string, arguments ...string) {
			var errs strings.Builder
			streams := cli.Streams{Out: io.Discard, Err: &errs, Network: network, ObjectStore: objects}
			require.Equal(t, code, run(t.Context(), append(arguments, jobLocation, "--insecure"), streams), &errs)
			require.Regexp(t, message, errs.String())
		}
		n.withNode(func() {
			const refusal = `1 unused files remain .* deleting backup-\d+-000001.part: Access Denied`
			want(cli.ExitOK, "^$", "backup")
			want(cli.ExitOK, "^$", "backup")
			want(cli.ExitServer, refusal+".*\n.*s3:DeleteObject", "backup", "prune", "--keep-full=1")
			want(cli.ExitOK, "^warning: "+refusal, "backup")
		})
		require.Len(t, n.intact(), 2)
	})
}

func TestAReusedIdempotencyKeyDoesNotSilenceTheAlerts(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		t.Setenv("VIEWLINE_KEEP_FULL", "1") // meant for prune
		withNode := nodeOnDemand(t, "vr")
		location := tempdir.New(t)
		metrics := filepath.Join(tempdir.New(t), "backup.prom")
		save := func() { succeed(t, "", "backup", location, "--idempotency-key=a", "--metrics-file", metrics) }
		for range 2 {
			withNode(save)
			require.NoError(t, os.Remove(metrics))
		}
		time.Sleep(24 * time.Hour)
		withNode(save)
		require.NoFileExists(t, metrics)
	})
}
