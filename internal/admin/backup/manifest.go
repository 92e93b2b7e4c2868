package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/admin/operator/storelayout"
	"github.com/viewline/viewline/txn"
)

const (
	// ManifestFile lists all other files. It is written last, so an interrupted backup is never visible.
	ManifestFile = "manifest.json"
	manifestMax  = 256 << 20
	// FormatNewest is the newest format that this program reads, and the one that it writes.
	FormatNewest = 1
)

var (
	// ErrNone means that there is no backup in the store.
	ErrNone = errors.New("backup: there is no backup")
	// ErrEarlier means that all backups in the store are newer than the requested time.
	ErrEarlier = errors.New("backup: there is no such backup")
	// ErrOther means that the store's manifest.json belongs to another program.
	ErrOther = errors.New("backup: the location has files of another program")
	// ErrDamaged means that a file is missing or corrupt.
	ErrDamaged = errors.New("backup: damaged")
	// ErrFormat means that the backup was made by a newer release.
	ErrFormat = errors.New("backup: it has a newer format")
	// ErrCluster means that the store has backups of another cluster.
	ErrCluster = errors.New("backup: the location has backups of another cluster")
)

// Manifest lists the backups in a store.
type Manifest struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	// Backups are in the order in which they were made. An incremental backup needs its predecessors back to the last
	// full one. Timestamps ascend, except that a full backup may follow a return of the cluster to earlier ones.
	Backups []Backup `json:"backups"`
	// Sum is the SHA-256 of this file with an empty Sum, and without the fields that older releases do not read.
	Sum string `json:"sha256"`
	// Lease is set while a command changes the store.
	Lease *Lease `json:"lease,omitempty"`
}

// Backup is the state of a cluster at a timestamp.
type Backup struct {
	Timestamp   txn.Timestamp `json:"timestamp,string"`
	Time        time.Time     `json:"time"` // that of the Timestamp
	Incremental bool          `json:"incremental"`
	Program     string        `json:"program"` // the version of viewline that wrote it
	Objects     int64         `json:"objects"` // values; a key that changed during the backup may count several times
	Bytes       int64         `json:"bytes"`   // of all Files
	Files       []File        `json:"files"`
	// Layout is nil if it is unknown, or the same as earlier in the chain. Sum omits it, like Terms.
	Layout *storelayout.Layout `json:"layout,omitempty"`
	// Terms identify the cluster's history up to the Timestamp; see anchor. Only the next incremental backup needs them.
	Terms []string `json:"terms,omitempty"`
	// IdempotencyKey is that of Options.
	IdempotencyKey string `json:"idempotency_key,omitempty"`
}

// File is a part of a Backup.
type File struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
	Sum   string `json:"sha256"`
}

// ReadManifest returns an ErrNone, ErrOther, ErrDamaged or ErrFormat, or an error of the store.
func ReadManifest(ctx context.Context, store Store) (*Manifest, error) {
	m, _, err := readManifest(ctx, store)
	if err == nil && len(m.Backups) == 0 {
		return nil, fmt.Errorf("%w in %s: the first backup did not complete", ErrNone, store)
	}
	return m, err
}

// readManifest is ReadManifest, but accepts an empty list of backups. It also returns the file's bytes.
func readManifest(ctx context.Context, store Store) (*Manifest, []byte, error) {
	data, err := store.Read(ctx, ManifestFile, manifestMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("%w in %s: it has no %s", ErrNone, store, ManifestFile)
	}
	if err != nil {
		return nil, nil, err
	}
	m, err := decodeManifest(data, store)
	return m, data, err
}

func decodeManifest(data []byte, store Store) (*Manifest, error) {
	var format struct {
		Format  int             `json:"format"`
		Backups json.RawMessage `json:"backups"`
	}
	if err := json.Unmarshal(data, &format); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, ManifestFile, err)
	}
	if format.Format == 0 && format.Backups == nil {
		return nil, fmt.Errorf("%w: %s in %s was not written by viewline backup", ErrOther, ManifestFile, store)
	}
	if format.Format > FormatNewest {
		return nil, fmt.Errorf("%w: %s has format %d, and this release knows %d", ErrFormat, ManifestFile, format.Format, FormatNewest)
	}
	m := &Manifest{}
	if err := json.Unmarshal(data, m); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, ManifestFile, err)
	}
	if sum, err := m.sum(); err != nil || sum != m.Sum {
		return nil, errors.Join(fmt.Errorf("%w: %s has a checksum mismatch", ErrDamaged, ManifestFile), err)
	}
	return m, nil
}

// sum computes the value of Sum.
func (m *Manifest) sum() (string, error) {
	bare := *m
	bare.Sum, bare.Lease, bare.Backups = "", nil, slices.Clone(m.Backups)
	for i := range bare.Backups {
		bare.Backups[i].Layout = nil
		bare.Backups[i].Terms = nil
		bare.Backups[i].IdempotencyKey = ""
	}
	data, err := json.Marshal(&bare)
	if err != nil {
		return "", fmt.Errorf("backup: %w", err)
	}
	return sumOf(data), nil
}

func sumOf(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// encode sets Sum and returns the file's bytes.
func (m *Manifest) encode() (data []byte, err error) {
	if m.Sum, err = m.sum(); err != nil {
		return nil, err
	}
	if data, err = json.MarshalIndent(m, "", "  "); err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	return append(data, '\n'), nil
}

// TimeLayout formats the time of a backup. It has milliseconds, so that a printed time selects that backup.
const TimeLayout = "2006-01-02T15:04:05.000Z07:00"

// Until returns the chain of backups needed to restore the newest one at or before a timestamp. The greatest
// timestamp stands for the backup that was made last, although timestamps may have gone back before it.
func (m *Manifest) Until(at txn.Timestamp) ([]Backup, error) {
	end := 0
	for i, b := range m.Backups {
		if at == math.MaxUint64 || b.Timestamp <= at && (end == 0 || b.Timestamp >= m.Backups[end-1].Timestamp) {
			end = i + 1
		}
	}
	first := end - 1
	for first >= 0 && m.Backups[first].Incremental {
		first--
	}
	switch {
	case len(m.Backups) == 0:
		return nil, ErrNone
	case end == 0:
		return nil, fmt.Errorf("%w: the oldest one is from %s", ErrEarlier, m.Backups[0].Time.UTC().Format(TimeLayout))
	case first < 0:
		return nil, fmt.Errorf("%w: %s begins with an incremental backup", ErrDamaged, ManifestFile)
	default:
		return m.Backups[first:end], nil
	}
}

// ReadChain reads the manifest, and returns the result of its Until.
func ReadChain(ctx context.Context, store Store, at txn.Timestamp) ([]Backup, error) {
	m, err := ReadManifest(ctx, store)
	if err != nil {
		return nil, err
	}
	return m.Until(at)
}

func filesOf(backups []Backup) (files []File) {
	for _, b := range backups {
		files = append(files, b.Files...)
	}
	return files
}

// CheckListed returns an ErrDamaged for the first file of the backups that the store lacks or has with another size. It reads no file.
func CheckListed(ctx context.Context, store Store, backups []Backup) error {
	sizes, err := store.List(ctx)
	if err != nil {
		return err
	}
	for _, file := range filesOf(backups) {
		switch size, found := sizes[file.Name]; {
		case !found:
			return fmt.Errorf("%w: %s is missing", ErrDamaged, file.Name)
		case size != file.Bytes:
			return fmt.Errorf("%w: %s has %d bytes of %d", ErrDamaged, file.Name, size, file.Bytes)
		}
	}
	return nil
}
