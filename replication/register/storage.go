package register

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/boltfile"
	"github.com/viewline/viewline/replication/register/internal/core"
)

const (
	databaseName  = "register.db"
	temporaryName = databaseName + ".tmp"
	bucketState   = "state"
	bucketWrites  = "writes"
	keyIdentity   = "identity"
	// noWait is the shortest lock timeout; bbolt treats 0 as unlimited.
	noWait = 1
)

// Create initializes the directory of a member of a new group. The directory must be missing or empty; otherwise the
// error matches fs.ErrExist. All members must be given the same members.
//
// Call Create only before a member's first start, and never because Open returned ErrNoState: a member that returns
// without its state can make the group lose acknowledged writes.
func Create(directory string, self replication.ReplicaID, members []replication.ReplicaID) error {
	identity, err := identityOf(self, members)
	if err != nil {
		return err
	}
	if err := createDatabase(directory, identity); err != nil {
		return fmt.Errorf("register: create %s: %w", directory, err)
	}
	return nil
}

func createDatabase(directory string, identity core.Identity) error {
	if err := fsutil.MkdirAll(directory); err != nil {
		return err
	}
	entries, err := os.ReadDir(directory)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if name := entry.Name(); name != temporaryName && name != "lost+found" {
			return fmt.Errorf("the directory must be empty: %s: %w", name, fs.ErrExist)
		}
	}
	temporary := filepath.Join(directory, temporaryName)
	if err := os.RemoveAll(temporary); err != nil { // left by an interrupted Create
		return err
	}
	db, err := bbolt.Open(temporary, 0o600, boltOptions())
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		state, err := tx.CreateBucket([]byte(bucketState))
		if err != nil {
			return err
		}
		_, err = tx.CreateBucket([]byte(bucketWrites))
		return errors.Join(err, state.Put([]byte(keyIdentity), encodeIdentity(identity)))
	})
	if err = errors.Join(err, db.Close()); err != nil {
		return err
	}
	return fsutil.Rename(temporary, filepath.Join(directory, databaseName))
}

func boltOptions() *bbolt.Options {
	return &bbolt.Options{Timeout: noWait, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}
}

// storage is a member's database.
type storage struct {
	db     *bbolt.DB
	path   string
	pin    *dirpin.Dir
	fsyncs atomic.Uint64
}

// openStorage opens and verifies a directory's database, and passes its content to restore. If there is no database,
// it passes the zero State, which restore must reject.
func openStorage(directory string, restore func(core.State) error) (*storage, error) {
	if _, err := os.Stat(filepath.Join(directory, databaseName)); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: is the disk mounted? For a member of a new group, call Create first", restore(core.State{}))
	}
	pin, err := dirpin.Open(directory)
	if err != nil {
		return nil, err
	}
	s, err := openDatabase(pin, restore)
	if err != nil {
		pin.Close()
	}
	return s, pin.Explain(err)
}

func openDatabase(pin *dirpin.Dir, restore func(core.State) error) (*storage, error) {
	s := &storage{path: filepath.Join(pin.Path(), databaseName), pin: pin}
	err := checkDatabase(s.path)
	if err == nil {
		s.db, err = bbolt.Open(s.path, 0o600, boltOptions())
	}
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, ErrInUse
	} else if err != nil {
		return nil, err
	}
	err = s.db.View(func(tx *bbolt.Tx) error {
		state, err := loadState(tx)
		if err != nil {
			return err
		}
		return restore(state)
	})
	if err == nil {
		err = s.db.Sync() // a killed process may have left its last transaction in the page cache
	}
	if err != nil {
		return nil, errors.Join(err, s.db.Close())
	}
	boltfile.RecordGeneration(s.path)
	return s, nil
}

// checkDatabase detects damage that would make bbolt panic, and a file that was replaced by an older copy.
func checkDatabase(path string) error {
	broken, err := boltfile.CheckFile(path, noWait)
	if broken != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, broken)
	}
	if err == nil {
		err = boltfile.CheckGeneration(path)
	}
	if errors.Is(err, boltfile.ErrOldCopy) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

func loadState(tx *bbolt.Tx) (state core.State, err error) {
	meta, writes := tx.Bucket([]byte(bucketState)), tx.Bucket([]byte(bucketWrites))
	if meta == nil || writes == nil {
		return state, fmt.Errorf("%w: a bucket is missing", ErrCorrupt)
	}
	if state.Identity, err = decodeIdentity(meta.Get([]byte(keyIdentity))); err != nil {
		return state, fmt.Errorf("identity: %w", err)
	}
	err = writes.ForEach(func(key, record []byte) error {
		w, err := decodeWriteRecord(record)
		if err != nil {
			return fmt.Errorf("key %q: %w", key, err)
		}
		if w.Key != string(key) {
			return fmt.Errorf("%w: key %q has the record of %q", ErrCorrupt, key, w.Key)
		}
		state.Writes = append(state.Writes, w)
		return nil
	})
	return state, err
}

// write makes a batch durable, in one transaction.
func (s *storage) write(batch []core.Write) (err error) {
	defer s.pin.ExplainResult(&err)
	if len(batch) == 0 {
		return nil
	}
	s.fsyncs.Add(2) // bbolt syncs the data pages and then the meta page
	return s.db.Update(func(tx *bbolt.Tx) error {
		writes := tx.Bucket([]byte(bucketWrites))
		for _, w := range batch {
			if err := writes.Put([]byte(w.Key), encodeWriteRecord(w)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *storage) close() error {
	defer s.pin.Close()
	boltfile.RecordGeneration(s.path)
	return s.pin.Explain(s.db.Close())
}
