package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/backup"
)

// transport answers every request in memory, whatever its host.
type transport func(*http.Request) (*http.Response, error)

func (store transport) RoundTrip(r *http.Request) (*http.Response, error) { return store(r) }

// fault handles a request in place of the store, or passes it on.
type fault func(r *http.Request, store transport) (*http.Response, error)

// mock returns an object store with the bucket "backups", and sets the environment for it.
func mock(t *testing.T) transport {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_ENDPOINT_URL", "https://127.0.0.1:9000")
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	memory := s3mem.New()
	require.NoError(t, memory.CreateBucket("backups"))
	handler := gofakes3.New(memory, gofakes3.WithTimeSkewLimit(0)).Server()
	return func(r *http.Request) (*http.Response, error) {
		recorder := httptest.NewRecorder()
		r = r.Clone(r.Context())
		if r.Header.Set("Content-Length", strconv.FormatInt(r.ContentLength, 10)); r.Body == nil {
			r.Body = http.NoBody
		}
		handler.ServeHTTP(recorder, r)
		return recorder.Result(), nil
	}
}

func (store transport) open(t *testing.T, address string, f fault) *Bucket {
	t.Helper()
	through := store
	if f != nil {
		through = func(r *http.Request) (*http.Response, error) { return f(r, store) }
	}
	b, err := Open(address, Options{Transport: through})
	require.NoError(t, err)
	return b
}

func respond(status int, body string) (*http.Response, error) {
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func refuse(status int, code string) (*http.Response, error) {
	return respond(status, "<Error><Code>"+code+"</Code><Message>"+code+"</Message></Error>")
}

// exercise uses each operation once, and calls before ahead of each.
func exercise(ctx context.Context, b *Bucket, before func()) error {
	for _, operation := range []func() error{
		func() error { return b.Write(ctx, "x", []byte("one")) },
		func() error { return b.Replace(ctx, "x", []byte("one"), []byte("two")) },
		func() error { return b.Replace(ctx, "y", nil, []byte("new")) },
		func() error { return b.Remove(ctx, "y") },
		func() error {
			data, err := b.Read(ctx, "x", 3)
			if err == nil && string(data) != "two" {
				return fmt.Errorf("read %q", data)
			}
			return err
		},
		func() error {
			sizes, err := b.List(ctx)
			if err == nil && (len(sizes) != 1 || sizes["x"] != 3) {
				return fmt.Errorf("listed %v", sizes)
			}
			return err
		},
	} {
		before()
		if err := operation(); err != nil {
			return err
		}
	}
	return nil
}

// TestRetries: each operation outlasts a fault of almost five minutes, and gives up on a longer one.
func TestRetries(t *testing.T) {
	for name, f := range map[string]fault{
		"503":     func(*http.Request, transport) (*http.Response, error) { return refuse(503, "SlowDown") },
		"refused": func(*http.Request, transport) (*http.Response, error) { return nil, syscall.ECONNREFUSED },
		"lost response": func(r *http.Request, store transport) (*http.Response, error) {
			_, err := store(r)
			return nil, errors.Join(err, syscall.ECONNRESET)
		},
		"cut body": func(r *http.Request, store transport) (*http.Response, error) {
			response, err := store(r)
			if r.Method == http.MethodGet {
				response.Body = io.NopCloser(io.MultiReader(io.LimitReader(response.Body, 1), iotest.ErrReader(io.ErrUnexpectedEOF)))
			}
			return response, err
		},
		"stall": func(r *http.Request, _ transport) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			store := mock(t)
			synctest.Test(t, func(t *testing.T) {
				var until time.Time
				b := store.open(t, "s3://backups", func(r *http.Request, store transport) (*http.Response, error) {
					if time.Now().Before(until) {
						return f(r, store)
					}
					return store(r)
				})
				require.NoError(t, b.Remove(t.Context(), "x"))
				require.NoError(t, exercise(t.Context(), b, func() { until = time.Now().Add(5*time.Minute - time.Second) }))
				until = time.Now().Add(11 * time.Minute)
				_, err := b.Read(t.Context(), "x", 3)
				require.ErrorContains(t, err, "retried for 5m0s")
			})
		})
	}
}

// slowBody delays each byte.
type slowBody struct {
	io.ReadCloser
	ctx   context.Context
	delay time.Duration
}

func (b slowBody) Read(into []byte) (int, error) {
	select {
	case <-time.After(b.delay):
		return b.ReadCloser.Read(into[:1])
	case <-b.ctx.Done():
		return 0, b.ctx.Err()
	}
}

func TestOnlyAStalledTransferIsRetried(t *testing.T) {
	store := mock(t)
	synctest.Test(t, func(t *testing.T) {
		delay, data := 20*time.Second, []byte(strings.Repeat("x", 30))
		b := store.open(t, "s3://backups?region=r", func(r *http.Request, store transport) (*http.Response, error) {
			if r.Method == http.MethodPut {
				r.Body = slowBody{r.Body, r.Context(), delay}
			}
			response, err := store(r)
			response.Body = slowBody{response.Body, r.Context(), delay}
			return response, err
		})
		b.retrying = func(err error, _ time.Duration) { t.Error("a steady transfer was retried:", err) }
		require.NoError(t, b.Write(t.Context(), "x", data))
		_, err := b.Read(t.Context(), "x", 30)
		require.NoError(t, err)

		began, warnings := time.Now(), 0
		b.retrying = func(err error, _ time.Duration) {
			require.ErrorContains(t, err, "no progress for 30s")
			delay, warnings = 0, warnings+1
		}
		delay = time.Hour
		got, err := b.Read(t.Context(), "x", 30)
		require.NoError(t, err)
		require.Equal(t, data, got)
		require.Equal(t, 1, warnings)
		require.InDelta(t, 30, time.Since(began).Seconds(), 1)
	})
}

// TestQuickFailures: a wrong address and a refusal are not retried for minutes.
func TestQuickFailures(t *testing.T) {
	store := mock(t)
	synctest.Test(t, func(t *testing.T) {
		for most, f := range map[time.Duration]fault{
			10 * time.Second: func(*http.Request, transport) (*http.Response, error) { return nil, syscall.ECONNREFUSED },
			0:                func(*http.Request, transport) (*http.Response, error) { return refuse(403, "InvalidAccessKeyId") },
		} {
			began := time.Now()
			require.Error(t, store.open(t, "s3://backups", f).Write(t.Context(), "x", nil))
			require.LessOrEqual(t, time.Since(began), most)
		}
	})
}

// TestStoreVariants: every operation works on stores with further rules or fewer features.
func TestStoreVariants(t *testing.T) {
	conditional := func(r *http.Request) bool { return r.Header.Get("If-Match")+r.Header.Get("If-None-Match") != "" }
	for name, f := range map[string]fault{
		"Object Lock needs a checksum": func(r *http.Request, store transport) (*http.Response, error) {
			if r.Method == http.MethodPut && r.Header.Get("Content-Md5") == "" {
				return refuse(400, "InvalidRequest")
			}
			return store(r)
		},
		"another region": func(r *http.Request, store transport) (*http.Response, error) {
			if r.URL.Query().Has("location") {
				return respond(200, "<LocationConstraint>eu-north-1</LocationConstraint>")
			}
			if !strings.Contains(r.Header.Get("Authorization"), "/eu-north-1/") {
				return refuse(400, "AuthorizationHeaderMalformed")
			}
			return store(r)
		},
		"no regions or conditions": func(r *http.Request, store transport) (*http.Response, error) {
			if r.URL.Query().Has("location") || conditional(r) {
				return refuse(501, "NotImplemented")
			}
			return store(r)
		},
		"conditions always fail": func(r *http.Request, store transport) (*http.Response, error) {
			if conditional(r) {
				return refuse(412, "PreconditionFailed")
			}
			return store(r)
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, exercise(t.Context(), mock(t).open(t, "s3://backups/x", f), func() {}))
		})
	}
}

// TestTwoBackups starts a second backup while one of the first one's writes of the manifest is delayed. Exactly one succeeds.
func TestTwoBackups(t *testing.T) {
	for name, c := range map[string]struct {
		write             int
		delay             time.Duration
		ignoresConditions bool
		firstWins         bool
	}{
		"the lease":                      {write: 1},
		"the commit":                     {write: 2, firstWins: true},
		"the commit, without conditions": {write: 2, ignoresConditions: true, firstWins: true},
		"the commit, beyond the lease":   {write: 2, delay: 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			store := mock(t)
			clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(t *testing.T, source *cluster.Cluster) {
				connected, other, writes := clustertest.Clerk(t, source), store.open(t, "s3://backups", nil), 0
				require.NoError(t, connected.Put(t.Context(), "a", nil))
				var second error
				delayed := store.open(t, "s3://backups", func(r *http.Request, store transport) (*http.Response, error) {
					if r.Method != http.MethodPut || !strings.HasSuffix(r.URL.Path, backup.ManifestFile) {
						return store(r)
					}
					if writes++; writes == c.write {
						time.Sleep(c.delay)
						_, second = backup.Run(t.Context(), connected, other, backup.Options{})
					}
					if c.ignoresConditions {
						r.Header.Del("If-Match")
					}
					return store(r)
				})
				_, first := backup.Run(t.Context(), connected, delayed, backup.Options{})
				if !c.firstWins {
					first, second = second, first
				}
				require.NoError(t, first)
				require.ErrorIs(t, second, backup.ErrBusy)
				manifest, wrong, err := backup.Verify(t.Context(), other, nil)
				require.NoError(t, errors.Join(append(wrong, err)...))
				require.Len(t, manifest.Backups, 1)
			})
		})
	}
}

// TestReplaceAfterLostResponse: the retry of a conditional write that has succeeded is no conflict.
func TestReplaceAfterLostResponse(t *testing.T) {
	store := mock(t)
	synctest.Test(t, func(t *testing.T) {
		lose := false
		b := store.open(t, "s3://backups", func(r *http.Request, store transport) (*http.Response, error) {
			response, err := store(r)
			if lose && r.Method == http.MethodPut {
				lose = false
				return nil, syscall.ECONNRESET
			}
			return response, err
		})
		require.NoError(t, exercise(t.Context(), b, func() { lose = true }))
		require.ErrorIs(t, b.Replace(t.Context(), "x", []byte("one"), []byte("six")), backup.ErrBusy)
		require.ErrorIs(t, b.Replace(t.Context(), "x", nil, []byte("1")), backup.ErrBusy)
	})
}

// TestCredentials: each source is used only when the address names it, and temporary credentials are refreshed.
func TestCredentials(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	require.NoError(t, os.WriteFile(file, []byte("[ops]\naws_access_key_id = profile\naws_secret_access_key = s\n"), 0o600))
	const issuer = "http://127.0.0.1:9001"
	for name, c := range map[string]struct {
		source, first, second string
		environment           map[string]string
	}{
		"default":      {"", "key", "key", map[string]string{"AWS_EC2_METADATA_SERVICE_ENDPOINT": issuer}},
		"profile":      {"profile", "profile", "profile", map[string]string{"AWS_SHARED_CREDENTIALS_FILE": file, "AWS_PROFILE": "ops"}},
		"instance":     {"role", "role0", "role2", map[string]string{"AWS_EC2_METADATA_SERVICE_ENDPOINT": issuer}},
		"container":    {"role", "role0", "role2", map[string]string{"AWS_CONTAINER_CREDENTIALS_FULL_URI": issuer + "/job"}},
		"web identity": {"role", "role0", "role2", map[string]string{"AWS_ENDPOINT_URL_STS": issuer, "AWS_WEB_IDENTITY_TOKEN_FILE": file}},
	} {
		t.Run(name, func(t *testing.T) {
			store, signed := mock(t), ""
			for name, value := range c.environment {
				t.Setenv(name, value)
			}
			synctest.Test(t, func(t *testing.T) {
				b := store.open(t, "s3://backups?credentials="+c.source, func(r *http.Request, store transport) (*http.Response, error) {
					if r.URL.Host == "127.0.0.1:9000" {
						signed = r.Header.Get("Authorization")
						return store(r)
					}
					require.Equal(t, "role 127.0.0.1:9001", c.source+" "+r.URL.Host)
					return issue(r)
				})
				for _, key := range []string{c.first, c.second} {
					require.NoError(t, b.Write(t.Context(), "x", nil))
					require.Contains(t, signed, "Credential="+key+"/")
					time.Sleep(2 * time.Hour)
				}
			})
		})
	}
}

// issue answers as the services do that issue temporary credentials. They last an hour, and their key has the hour of the day.
func issue(r *http.Request) (*http.Response, error) {
	key, expires := fmt.Sprint("role", time.Now().UTC().Hour()), time.Now().Add(time.Hour).Format(time.RFC3339)
	switch {
	case r.Method == http.MethodPost:
		return respond(200, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult>`+
			`<Credentials><AccessKeyId>`+key+`</AccessKeyId><SecretAccessKey>s</SecretAccessKey><Expiration>`+expires+`</Expiration></Credentials>`+
			`</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
	case strings.HasSuffix(r.URL.Path, "/job"):
		return respond(200, fmt.Sprintf(`{"Code": "Success", "AccessKeyID": %q, "SecretAccessKey": "s", "Expiration": %q}`, key, expires))
	default: // a session token, or the name of the role
		return respond(200, "job")
	}
}
