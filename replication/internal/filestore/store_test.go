package filestore

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
)

var errInjected = errors.New("injected fault")

// state is a state machine with one file per string. Its head lists the IDs.
type state []string

func idOf(content string) replication.FileID { return sha256.Sum256([]byte(content)) }

func (s state) write(store *Store) (c *Checkpoint, written int64, err error) {
	w := store.NewWriter()
	for _, content := range s {
		id := idOf(content)
		if !w.Keep(id) {
			_, _ = w.Create(func(out io.Writer) error { // Finish must report an ignored error
				_, err := io.WriteString(out, content)
				return err
			})
		}
		w.Head().Write(id[:])
	}
	c, err = w.Finish()
	return c, w.Written(), err
}

func (s state) mustWrite(t testing.TB, store *Store) *Checkpoint {
	t.Helper()
	c, _, err := s.write(store)
	require.NoError(t, err)
	return c
}

func (s *state) RestoreFiles(head io.Reader, files replication.FileReader) error {
	ids, err := io.ReadAll(head)
	if err != nil {
		return err
	}
	for id := range slices.Chunk(ids, sha256.Size) {
		file, err := files.Open(replication.FileID(id))
		if err != nil {
			return err
		}
		content, _ := io.ReadAll(file) // Restore must report an ignored error
		*s = append(*s, string(content))
	}
	return nil
}

// contains returns an error unless the checkpoint restores to one of the states.
func contains(c *Checkpoint, states ...state) error {
	var got state
	if err := c.Restore(&got, nil); err != nil {
		return err
	}
	if !slices.ContainsFunc(states, func(s state) bool { return slices.Equal(s, got) }) {
		return fmt.Errorf("restored %q", got)
	}
	return nil
}

func streamOf(t testing.TB, c *Checkpoint) []byte {
	t.Helper()
	s := c.OpenStream()
	defer s.Close()
	data, err := io.ReadAll(io.NewSectionReader(s, 0, math.MaxInt64))
	require.NoError(t, err)
	return data
}

func receive(store *Store, stream []byte, piece int) (*Checkpoint, int64, error) {
	r := store.NewReceiver()
	for part := range slices.Chunk(stream, piece) {
		r.Write(part)
	}
	c, err := r.Finish()
	return c, r.Written(), err
}

func put(fs FS, name, content string) error {
	file, err := fs.Create(name)
	if err != nil {
		return err
	}
	_, err = io.WriteString(file, content)
	return errors.Join(err, file.Sync(), file.Close())
}

func list(t testing.TB, fs FS) []string {
	t.Helper()
	names, err := fs.List()
	require.NoError(t, err)
	return names
}

func newStore(fs FS, omitted omit.Set) *Store {
	s := New(fs)
	if omitted != "" {
		omitted.Apply(s)
	}
	return s
}

func TestCheckpointsShareFiles(t *testing.T) {
	for name, fs := range map[string]FS{"memory": NewMemory(), "disk": Dir(t.TempDir())} {
		t.Run(name, func(t *testing.T) {
			large := strings.Repeat("0123456789", syncBytes/9)
			require.NoError(t, put(fs, "file-of-another", "x"))
			store := New(fs)
			first := state{large, "", "a", "a"}.mustWrite(t, store)
			second, written, err := state{large, "bc"}.write(store)
			require.NoError(t, err)
			require.EqualValues(t, 2*sha256.Size+2, written)
			require.NoError(t, contains(first, state{large, "", "a", "a"}))
			require.NoError(t, errors.Join(first.Release(), first.Release()))
			require.Len(t, list(t, fs), 4)

			store.Close()
			require.NoError(t, second.Release(), "a closed store removes nothing")
			require.NoError(t, errors.Join(put(fs, "file-7.tmp", "x"), put(fs, FileName(idOf("x")), "x")))
			store = New(fs)
			loaded, err := store.Load(second.Manifest())
			require.NoError(t, err)
			require.NoError(t, store.Sweep())
			require.Len(t, list(t, fs), 4)
			require.NoError(t, contains(loaded, state{large, "bc"}))
			_, written, err = state{large}.write(store)
			require.NoError(t, err)
			require.EqualValues(t, sha256.Size, written)
		})
	}
}

func TestWriterErrors(t *testing.T) {
	memory := NewMemory()
	store := New(memory)
	kept := state{"a"}.mustWrite(t, store)
	before := list(t, memory)

	w := store.NewWriter()
	require.False(t, w.Keep(idOf("a"), idOf("b")))
	_, err := w.Create(func(io.Writer) error { return errInjected })
	require.ErrorIs(t, err, errInjected)
	require.NoError(t, w.Err(), "the error is not the storage's")
	c, err := w.Finish()
	require.NoError(t, err)
	require.Empty(t, c.Manifest().Files)
	require.NoError(t, errors.Join(w.Abort(), c.Release()))

	w = store.NewWriter()
	require.True(t, w.Keep(idOf("a")))
	_, err = w.Create(func(out io.Writer) error { _, err := out.Write([]byte("b")); return err })
	require.NoError(t, errors.Join(err, w.Abort()))
	_, err = w.Finish()
	require.ErrorIs(t, err, ErrClosed)
	require.Equal(t, before, list(t, memory))
	require.NoError(t, contains(kept, state{"a"}))
}

type restorer func(io.Reader, replication.FileReader) error

func (r restorer) RestoreFiles(head io.Reader, files replication.FileReader) error {
	return r(head, files)
}

func TestRestoreErrors(t *testing.T) {
	store := New(NewMemory())
	c := state{"a"}.mustWrite(t, store)
	state{"b"}.mustWrite(t, store)
	require.ErrorIs(t, c.Restore(&state{}, func() error { return errInjected }), errInjected)
	require.ErrorIs(t, c.Restore(restorer(func(io.Reader, replication.FileReader) error { return nil }), nil), ErrUnread)
	require.ErrorIs(t, c.Restore(restorer(func(_ io.Reader, files replication.FileReader) error {
		_, err := files.Open(idOf("b"))
		return err
	}), nil), fs.ErrNotExist)
}

func TestStreamTransfersCheckpoint(t *testing.T) {
	want := state{"first", "", "second", strings.Repeat("third", 20)}
	c := want.mustWrite(t, New(NewMemory()))
	data := streamOf(t, c)
	require.EqualValues(t, len(data), c.Manifest().StreamSize())
	for offset := range int64(len(data)) {
		s := c.OpenStream()
		rest, err := io.ReadAll(io.NewSectionReader(s, offset, s.Size()-offset))
		require.NoError(t, errors.Join(err, s.Close()))
		require.Equal(t, data[offset:], rest)
	}
	s := c.OpenStream()
	require.NoError(t, iotest.TestReader(io.NewSectionReader(s, 0, s.Size()), data))

	for _, piece := range []int{1, 7, len(data)} {
		store := New(NewMemory())
		state{want[3]}.mustWrite(t, store)
		got, written, err := receive(store, data, piece)
		require.NoError(t, err)
		require.EqualValues(t, 4*sha256.Size+len("firstsecond"), written, "a stored file is not written again")
		require.NoError(t, contains(got, want))
	}
}

func TestReceiverRefusesInvalidStreams(t *testing.T) {
	data := streamOf(t, state{"first", "second"}.mustWrite(t, New(NewMemory())))
	streams := [][]byte{
		append(slices.Clone(data), 0),
		[]byte(manifestMagic + "\xff\xff\xff\xff..."),
		Manifest{Head: File{Size: math.MaxInt64}}.Encode(),
		Manifest{Head: File{Size: contentBytesMax}}.Encode(),
		Manifest{Head: File{ID: idOf("")}, Files: []File{{ID: idOf("")}, {ID: idOf("")}}}.Encode(),
		append(Manifest{Head: File{ID: idOf("own"), Size: 2}}.Encode(), "ow"...),
	}
	for i := range data {
		flipped := slices.Clone(data)
		flipped[i] ^= 1
		streams = append(streams, data[:i], flipped)
	}
	memory := NewMemory()
	store := New(memory)
	state{"own"}.mustWrite(t, store)
	before := list(t, memory)
	for _, stream := range streams {
		_, _, err := receive(store, stream, 16)
		require.ErrorIs(t, err, ErrStream, "%x", stream)
		require.Equal(t, before, list(t, memory))
		require.True(t, store.entries[idOf("own")].intact)
	}
}

func TestStreamFormatIsPinned(t *testing.T) {
	w := New(NewMemory()).NewWriter()
	w.Head().Write([]byte("h"))
	w.Create(func(out io.Writer) error { _, err := out.Write([]byte("abc")); return err })
	c, err := w.Finish()
	require.NoError(t, err)
	require.Equal(t, "564c46494c455331"+"01000000"+
		"aaa9402664f1a41f40ebbc52c9993eb66aeb366602958fdfaa283b71e64db123"+"0100000000000000"+
		"ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"+"0300000000000000"+
		"d08e9e1c"+"68"+"616263", hex.EncodeToString(streamOf(t, c)))
	require.Equal(t, "file-ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad", FileName(idOf("abc")))
}

func FuzzReceiver(f *testing.F) {
	f.Add(streamOf(f, state{"first", "", "second"}.mustWrite(f, New(NewMemory()))), uint8(3))
	f.Fuzz(func(t *testing.T, stream []byte, piece uint8) {
		if length, err := manifestLength(stream); err == nil && length <= len(stream) && piece%2 == 0 {
			sum := checksum(stream[:length-4]) // lets the fuzzer past the checksum
			stream = slices.Concat(stream[:length-4], []byte{byte(sum), byte(sum >> 8), byte(sum >> 16), byte(sum >> 24)}, stream[length:])
		}
		memory := NewMemory()
		c, _, err := receive(New(memory), stream, int(piece)+1)
		if err != nil {
			require.ErrorIs(t, err, ErrStream)
			require.Empty(t, list(t, memory))
			return
		}
		again := streamOf(t, c)
		require.Len(t, again, len(stream))
		if c.Manifest().Head.Size == 0 || !slices.Contains(c.Manifest().Files, c.Manifest().Head) { // a repeated file is skipped
			require.True(t, bytes.Equal(stream, again))
		}
	})
}

// replica stores manifests as a backend does.
type replica struct {
	fs     FS
	store  *Store
	newest *Checkpoint
}

func startReplica(fs FS, omitted omit.Set) (*replica, error) {
	r := &replica{fs: fs, store: newStore(fs, omitted)}
	file, err := fs.Open("manifest")
	if err != nil {
		return r, err
	}
	data, _ := io.ReadAll(io.NewSectionReader(file, 0, math.MaxInt64))
	manifest, err := DecodeManifest(data)
	if err != nil {
		return nil, err
	}
	if r.newest, err = r.store.Load(manifest); err != nil {
		return nil, err
	}
	return r, r.store.Sweep()
}

func (r *replica) commit(c *Checkpoint, _ int64, err error) error {
	if err == nil {
		err = put(r.fs, "next", string(c.Manifest().Encode()))
	}
	if err == nil {
		err = r.fs.Rename("next", "manifest")
	}
	if err == nil {
		err = r.fs.Sync()
	}
	if err != nil {
		return err
	}
	previous := r.newest
	r.newest = c
	return previous.Release()
}

// crashes stops a local and a received checkpoint at every file operation, and then loses each subset of the unsynced
// names, with or without a restart before the power failure.
func crashes(t *testing.T, omitted omit.Set) error {
	old, next := state{"kept", "dropped"}, state{"kept", "new"}
	stream := streamOf(t, next.mustWrite(t, New(NewMemory())))
	for variant := range 64 {
		received, restarted, survivors := variant&1 != 0, variant&2 != 0, variant>>2
		for at, done := 0, false; !done; at++ {
			memory, left := NewMemory(), math.MaxInt
			r, _ := startReplica(Faulty{memory, func(string, string) error {
				if left--; left < 0 {
					return errInjected
				}
				return nil
			}}, omitted)
			require.NoError(t, r.commit(old.write(r.store)))
			left = at
			var err error
			if received {
				err = r.commit(receive(r.store, stream, 50))
			} else {
				err = r.commit(next.write(r.store))
			}
			allowed := []state{next, old}
			if done = left >= 0; err == nil {
				allowed = allowed[:1]
			}
			if restarted {
				if _, err := startReplica(memory, omitted); err != nil {
					return err
				}
			}
			bits := survivors << 1
			memory.Crash(func() bool { bits >>= 1; return bits&1 != 0 })
			if r, err = startReplica(memory, omitted); err == nil {
				err = contains(r.newest, allowed...)
			}
			if err != nil {
				return fmt.Errorf("variant %d, operation %d: %w", variant, at, err)
			}
			require.Len(t, slices.DeleteFunc(list(t, memory), func(name string) bool { return !strings.HasPrefix(name, filePrefix) }), 3)
		}
	}
	return nil
}

// holds checks that a stream and a writer each keep the files of a released checkpoint.
func holds(t *testing.T, omitted omit.Set) error {
	memory := NewMemory()
	store := newStore(memory, omitted)
	c := state{"a", "b"}.mustWrite(t, store)
	s, w := c.OpenStream(), store.NewWriter()
	if !w.Keep(idOf("a")) {
		return errors.New("a held file is gone")
	}
	require.NoError(t, c.Release())
	if _, err := s.ReadAt(make([]byte, s.Size()), 0); err != nil {
		return err
	}
	require.NoError(t, s.Close())
	c, err := w.Finish()
	require.NoError(t, err)
	streamOf(t, c)
	require.NoError(t, c.Release())
	require.Empty(t, list(t, memory))
	return nil
}

// damage checks that every reader detects a damaged file, and that the next checkpoint, local or received, repairs it.
func damage(t *testing.T, omitted omit.Set) error {
	want, name := state{"content"}, FileName(idOf("content"))
	stream := streamOf(t, want.mustWrite(t, New(NewMemory())))
	readers := []func(*Checkpoint) error{
		func(c *Checkpoint) error { return c.Restore(&state{}, nil) },
		func(c *Checkpoint) error { _, err := c.store.Load(c.Manifest()); return err },
		func(c *Checkpoint) error {
			s := c.OpenStream()
			defer s.Close()
			_, err := s.ReadAt(make([]byte, 1), s.Size()-1)
			return err
		},
		nil,
	}
	for _, content := range []string{"CONTENT", "conten", "contents", "missing"} {
		for i := range 2 * len(readers) {
			read, received := readers[i/2], i%2 == 1
			if read == nil && content == "CONTENT" && !received {
				continue // Keep does not read the content
			}
			memory := NewMemory()
			store := newStore(memory, omitted)
			c := want.mustWrite(t, store)
			require.NoError(t, put(memory, name, content))
			if content == "missing" {
				require.NoError(t, memory.Remove(name))
			}
			var found *DamageError
			if read != nil && (!errors.As(read(c), &found) || found.Name != name) {
				return fmt.Errorf("reader %d accepts %q", i/2, content)
			}
			if received {
				c, _, _ = receive(store, stream, 10)
			} else {
				c = want.mustWrite(t, store)
			}
			if err := contains(c, want); err != nil {
				return err
			}
		}
	}
	return nil
}

func corruptStream(t *testing.T, omitted omit.Set) error {
	stream := streamOf(t, state{"content"}.mustWrite(t, New(NewMemory())))
	stream[len(stream)-1]++
	if _, _, err := receive(newStore(NewMemory(), omitted), stream, 10); !errors.Is(err, ErrStream) {
		return errors.New("a corrupt stream is accepted")
	}
	return nil
}

func TestCrashAtEveryOperationRecovers(t *testing.T) { require.NoError(t, crashes(t, "")) }
func TestHeldFilesAreNotRemoved(t *testing.T)        { require.NoError(t, holds(t, "")) }
func TestDamageIsDetectedAndRepaired(t *testing.T)   { require.NoError(t, damage(t, "")) }

func TestEachRuleIsNeeded(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	scenarios := map[omit.Rule]func(*testing.T, omit.Set) error{
		"filestore.RuleSyncContent": crashes, "filestore.RuleSyncNames": crashes, "filestore.RuleSyncBeforeSweep": crashes, "filestore.RuleHeld": holds,
		"filestore.RuleVerifyRead": damage, "filestore.RuleVerifyReceived": corruptStream, "filestore.RuleKeepIntact": damage, "filestore.RuleScrub": unnoticedDamage,
		"filestore.RuleNoRelink": relinkedDamage, "filestore.RuleVerifyOnRequest": requestedVerification,
	}
	for rule, scenario := range scenarios {
		require.NoError(t, scenario(t, ""), "rule %s", rule)
		require.Error(t, scenario(t, omit.Of(rule)), "rule %s", rule)
	}
}
