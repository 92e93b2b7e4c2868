package enroll

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/rulefile"
)

// testbed has a Server with one key on an in-memory network.
type testbed struct {
	*testing.T
	network  *memnet.Network
	key      Key
	server   *Server
	requests atomic.Int32
	running  sync.WaitGroup
}

func run(t *testing.T, scenario func(*testbed)) {
	synctest.Test(t, func(t *testing.T) {
		b := &testbed{T: t, network: memnet.New()}
		t.Cleanup(b.running.Wait)
		_, b.key = NewToken()
		b.server = &Server{
			Lookup: func(context.Context, uint64) (Entry, Verdict) { return Entry{Key: b.key}, Accepted },
			Respond: func(_ net.Addr, _ uint64, request []byte) ([]byte, error) {
				b.requests.Add(1)
				return append(request, " granted"...), nil
			},
		}
		b.listen("server:1", func(conn *tls.Conn) { b.server.Serve(t.Context(), conn) })
		scenario(b)
	})
}

func (bed *testbed) listen(address string, serve func(*tls.Conn)) {
	source, err := certs.Untrusted()
	require.NoError(bed, err)
	listener, err := bed.network.Listen(address)
	require.NoError(bed, err)
	bed.Cleanup(func() { listener.Close() })
	bed.running.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			bed.running.Go(func() { source.Server(certs.ServerOptions{Enroll: serve}).ServerHandshake(conn) })
		}
	})
}

func (bed *testbed) dial(address string) net.Conn {
	conn, err := bed.network.Dial(bed.Context(), "", address)
	require.NoError(bed, err)
	return conn
}

// session returns a TLS session with the server, and the hello that is valid in it.
func (bed *testbed) session() (*tls.Conn, []byte) {
	conn := tls.Client(bed.dial("server:1"), clientConfig())
	bed.Cleanup(func() { conn.Close() })
	require.NoError(bed, conn.Handshake())
	own, err := proof(conn, bed.key, clientLabel)
	require.NoError(bed, err)
	return conn, append(binary.BigEndian.AppendUint64(nil, bed.key.ID()), own...)
}

func (bed *testbed) call(address string, key Key) ([]byte, error) {
	return Call(bed.Context(), bed.dial(address), key, []byte("request"))
}

// send sends a hello and a request without waiting for the verdict, and returns the verdict.
func send(conn *tls.Conn, hello []byte) Verdict {
	conn.Write(hello)
	writeMessage(conn, nil)
	reply, _ := io.ReadAll(conn)
	return Verdict(reply[0])
}

// withEntry calls a server whose entry for the token is changed.
func withEntry(entry Entry) func(*testbed) error {
	return func(b *testbed) error {
		entry.Key = b.key
		b.server.Lookup = func(context.Context, uint64) (Entry, Verdict) { return entry, Accepted }
		_, err := b.call("server:1", b.key)
		require.Equal(b, err, send(b.session()).Err())
		return err
	}
}

// echoProof calls a server that has no token, and returns the client's own proof.
func echoProof(b *testbed) error {
	b.listen("echo:1", func(conn *tls.Conn) {
		hello := make([]byte, idBytes+sha256.Size)
		io.ReadFull(conn, hello)
		conn.Write(append([]byte{byte(Accepted)}, hello[idBytes:]...))
		if _, err := readMessage(conn); err == nil {
			b.requests.Add(1)
			writeMessage(conn, nil)
		}
	})
	_, err := b.call("echo:1", b.key)
	return err
}

func TestEachRuleIsNeeded(t *testing.T) {
	scenarios := map[omit.Rule]struct {
		join    func(*testbed) error
		refusal string
	}{
		"enroll.RuleSessionBound": {refusal: "a proxy terminates TLS", join: func(b *testbed) error {
			b.listen("proxy:1", func(in *tls.Conn) {
				out, _ := b.session()
				b.running.Go(func() { io.Copy(out, in) })
				io.Copy(in, out)
			})
			_, err := b.call("proxy:1", b.key)
			_, recorded := b.session()
			conn, _ := b.session()
			require.Equal(b, err, send(conn, recorded).Err(), "a replay")
			return err
		}},
		"enroll.RuleDistinctLabels": {refusal: "cannot prove", join: echoProof},
		"enroll.RuleServerProves":   {refusal: "cannot prove", join: echoProof},
		"enroll.RuleClientProves": {refusal: "not one of this cluster", join: func(b *testbed) error {
			conn, hello := b.session()
			clear(hello[idBytes:])
			return send(conn, hello).Err()
		}},
		"enroll.RuleNotRevoked": {refusal: "was revoked", join: withEntry(Entry{Revoked: true})},
		"enroll.RuleNotExpired": {refusal: "has expired", join: withEntry(Entry{Expired: true})},
	}
	for _, rule := range rulefile.Names(t, ".") {
		run(t, func(b *testbed) {
			err := scenarios[rule].join(b)
			require.ErrorIs(b, err, ErrRefused, rule)
			require.ErrorContains(b, err, scenarios[rule].refusal)
			require.Zero(b, b.requests.Load(), rule)
		})
		if omit.Enabled {
			run(t, func(b *testbed) {
				omit.Of(rule).Apply(b.server)
				require.NoError(b, scenarios[rule].join(b), rule)
				require.Positive(b, b.requests.Load(), rule)
			})
			omit.Of().Apply(&Server{})
		}
	}
}

func TestOnlyTheHolderOfATokenLearnsItsState(t *testing.T) {
	run(t, func(b *testbed) {
		response, err := b.call("server:1", b.key)
		require.NoError(b, err)
		require.Equal(b, "request granted", string(response))

		require.Equal(b, Revoked.Err(), withEntry(Entry{Expired: true, Revoked: true})(b))
		conn, hello := b.session()
		conn.Write(append(hello[:idBytes], make([]byte, sha256.Size)...))
		reply, _ := io.ReadAll(conn)
		require.Equal(b, append([]byte{byte(Unknown)}, make([]byte, sha256.Size)...), reply)
	})
}

func TestRequestsAreBounded(t *testing.T) {
	run(t, func(b *testbed) {
		start := time.Now()
		silent, _ := b.session()
		io.Copy(io.Discard, silent)
		require.Equal(b, Timeout, time.Since(start).Round(time.Second))

		start = time.Now()
		large, hello := b.session()
		large.Write(binary.BigEndian.AppendUint32(hello, messageBytesMax+1))
		io.Copy(io.Discard, large)
		require.Zero(b, time.Since(start).Round(time.Second))

		var lookups atomic.Int32
		b.server.Lookup = func(ctx context.Context, _ uint64) (Entry, Verdict) {
			lookups.Add(1)
			<-ctx.Done()
			return Entry{}, Unavailable
		}
		for range lookupsMax + 2 {
			conn, hello := b.session()
			conn.Write(hello)
		}
		time.Sleep(lookupTimeout + time.Second)
		require.EqualValues(b, lookupsMax, lookups.Load())
		require.Zero(b, b.server.lookups.Load())
	})
}

func TestReadToken(t *testing.T) {
	token, key := NewToken()
	secret, path := strings.TrimPrefix(token, tokenPrefix), filepath.Join(t.TempDir(), "token")
	utf16 := "\xff\xfe" + strings.Join(strings.Split(token+"\r\n", ""), "\x00") + "\x00"
	for text, valid := range map[string]bool{
		token: true, "\ufeff" + token + "\r\n": true, "\n " + token + " \t\n\n": true, utf16: true,
		"": false, secret: false, token[:len(token)-2]: false, token + "\n" + token: false, token + strings.Repeat(" ", fileBytesMax) + "x": false,
	} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		read, err := ReadToken(path)
		if valid {
			require.NoError(t, err)
			require.Equal(t, key, read)
			continue
		}
		require.ErrorIs(t, err, ErrMalformed)
		require.NotContains(t, err.Error(), secret[:16])
	}
	_, err := ReadToken(token)
	require.NotContains(t, err.Error(), secret)
	require.Equal(t, fmt.Sprintf("join token %016x", key.ID()), fmt.Sprintf("%x", key))
}

// The coordinator stores keys and ids, so their derivation must never change.
func TestTheDerivationIsFrozen(t *testing.T) {
	key, err := ParseToken(tokenPrefix + strings.Repeat("01", secretBytes))
	require.NoError(t, err)
	require.Equal(t, "b847173d29db46ca", fmt.Sprintf("%016x", key.ID()))
}

func FuzzParseToken(f *testing.F) {
	f.Add(tokenPrefix + strings.Repeat("01", secretBytes))
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := ParseToken(text); err == nil {
			require.Len(t, strings.TrimSpace(text), len(tokenPrefix)+2*secretBytes)
		}
	})
}
