package metrics

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/viewline/viewline/internal/base/env"
)

// The routes of net/http/pprof are implemented here, because importing that package would also publish them on the
// default mux of every program that embeds a store.

const (
	profilesPath = "/debug/pprof/"
	// symbolBytesMax limits the list of addresses in a request for symbols.
	symbolBytesMax = 16 << 20
)

var (
	errNoProfile = errors.New("unknown profile")
	errParameter = errors.New("invalid parameter")
)

// serveProfiles serves everything below profilesPath.
func serveProfiles(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	var err error
	switch name := strings.TrimPrefix(r.URL.Path, profilesPath); name {
	case "":
		writeIndex(w)
	case "cmdline":
		fmt.Fprint(w, strings.Join(os.Args, "\x00"))
	case "symbol":
		err = writeSymbols(w, r)
	case "profile":
		err = record(w, r, name, 30*time.Second, pprof.StartCPUProfile, pprof.StopCPUProfile)
	case "trace":
		err = record(w, r, name, time.Second, trace.Start, trace.Stop)
	default:
		err = writeProfile(w, r, name)
	}
	if err == nil {
		return
	}
	code := http.StatusInternalServerError
	if errors.Is(err, errNoProfile) {
		code = http.StatusNotFound
	} else if errors.Is(err, errParameter) {
		code = http.StatusBadRequest
	}
	w.Header().Del("Content-Disposition")
	w.Header().Set("X-Go-Pprof", "1") // `go tool pprof` then prints the message
	http.Error(w, err.Error(), code)
}

func writeIndex(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	fmt.Fprint(w, "<!DOCTYPE html>\n<title>Profiles</title>\n<ul>\n")
	for _, p := range pprof.Profiles() {
		fmt.Fprintf(w, "<li><a href=\"%[1]s?debug=1\">%[1]s</a> (%d)\n", html.EscapeString(p.Name()), p.Count())
	}
	for _, link := range []string{"goroutine?debug=2", "profile", "trace", "cmdline", "symbol"} {
		fmt.Fprintf(w, "<li><a href=\"%[1]s\">%[1]s</a>\n", link)
	}
	fmt.Fprint(w, "</ul>\n")
}

// writeSymbols names the functions at the addresses in the body or the query, which are separated by "+".
func writeSymbols(w http.ResponseWriter, r *http.Request) error {
	addresses := r.URL.RawQuery
	if r.Method == http.MethodPost {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, symbolBytesMax))
		if err != nil {
			return fmt.Errorf("%w: %w", errParameter, err)
		}
		addresses = string(body)
	}
	fmt.Fprintln(w, "num_symbols: 1") // any positive number means that symbols are available
	for text := range strings.SplitSeq(addresses, "+") {
		address, _ := strconv.ParseUint(text, 0, 64) // no function is at 0
		if function := runtime.FuncForPC(uintptr(address)); function != nil {
			fmt.Fprintf(w, "%#x %s\n", address, function.Name())
		}
	}
	return nil
}

// record streams a CPU profile or an execution trace. Without a valid parameter seconds, it lasts for the fallback.
func record(
	w http.ResponseWriter, r *http.Request, name string, fallback time.Duration,
	start func(io.Writer) error, stop func(),
) error {
	duration, valid := requestedDuration(r)
	if !valid {
		duration = fallback
	}
	extendDeadline(w, duration)
	setDownload(w, name)
	if err := start(w); err != nil {
		return fmt.Errorf("cannot start the %s: %w", name, err)
	}
	defer stop()
	_ = env.Sleep(r.Context(), env.Machine(), duration) // an interrupted recording is only shorter
	return nil
}

// writeProfile writes a profile of package runtime/pprof or, with the parameter seconds, its change in that time.
func writeProfile(w http.ResponseWriter, r *http.Request, name string) error {
	source := pprof.Lookup(name)
	if source == nil {
		return errNoProfile
	}
	debug, _ := strconv.Atoi(r.FormValue("debug"))
	if r.FormValue("seconds") != "" {
		duration, valid := requestedDuration(r)
		if !valid || debug != 0 {
			return fmt.Errorf("%w: seconds must be a positive number, and excludes debug", errParameter)
		}
		return writeDelta(r.Context(), w, source, duration)
	}
	if gc, _ := strconv.Atoi(r.FormValue("gc")); gc > 0 && name == "heap" {
		runtime.GC()
	}
	if debug == 0 {
		setDownload(w, name)
	}
	return source.WriteTo(w, debug)
}

func writeDelta(ctx context.Context, w http.ResponseWriter, source *pprof.Profile, duration time.Duration) error {
	extendDeadline(w, duration)
	before, err := snapshot(source)
	if err != nil {
		return err
	}
	if err := env.Sleep(ctx, env.Machine(), duration); err != nil {
		return err
	}
	after, err := snapshot(source)
	if err != nil {
		return err
	}
	before.Scale(-1)
	delta, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return err
	}
	delta.TimeNanos, delta.DurationNanos = after.TimeNanos, after.TimeNanos-before.TimeNanos
	setDownload(w, source.Name()+"-delta")
	return delta.Write(w)
}

func snapshot(source *pprof.Profile) (*profile.Profile, error) {
	var encoded bytes.Buffer
	if err := source.WriteTo(&encoded, 0); err != nil {
		return nil, err
	}
	return profile.Parse(&encoded)
}

// requestedDuration parses the parameter seconds.
func requestedDuration(r *http.Request) (duration time.Duration, valid bool) {
	seconds, err := strconv.ParseFloat(r.FormValue("seconds"), 64)
	if err != nil || !(seconds > 0 && seconds < 1e9) { // also excludes NaN
		return 0, false
	}
	return time.Duration(seconds * float64(time.Second)), true
}

// extendDeadline keeps the time of a recording from counting toward writeTimeout.
func extendDeadline(w http.ResponseWriter, duration time.Duration) {
	// It fails only if the connection is closed, which also ends the request.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(duration + writeTimeout))
}

func setDownload(w http.ResponseWriter, name string) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", name))
}
