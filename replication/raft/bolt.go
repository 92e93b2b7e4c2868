package raft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"
	hraft "github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

const (
	bucketLogs = "logs"
	bucketConf = "conf"
)

// errKeyNotFound is the error of a stable store for a missing key. The library recognizes it by its text.
var errKeyNotFound = errors.New("not found")

// boltStore implements hraft.LogStore and hraft.StableStore in the file format of raft-boltdb. It differs from that
// library in cost: it fills pages completely, since entries are only appended, and does not set up a codec for each
// entry.
type boltStore struct {
	db    *bbolt.DB
	codec *codec.MsgpackHandle
}

// newBoltStore opens or creates a database. This is always a write transaction.
func newBoltStore(path string, options *bbolt.Options) (*boltStore, error) {
	db, err := bbolt.Open(path, 0o600, options)
	if err != nil {
		return nil, err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, logsErr := tx.CreateBucketIfNotExists([]byte(bucketLogs))
		_, confErr := tx.CreateBucketIfNotExists([]byte(bucketConf))
		return errors.Join(logsErr, confErr)
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	handle := &codec.MsgpackHandle{}
	handle.TimeNotBuiltin = true
	return &boltStore{db: db, codec: handle}, nil
}

// Close closes the database.
func (b *boltStore) Close() error { return b.db.Close() }

func (b *boltStore) view(bucket string, read func(*bbolt.Bucket) error) error {
	return b.db.View(func(tx *bbolt.Tx) error { return read(tx.Bucket([]byte(bucket))) })
}

func (b *boltStore) update(bucket string, write func(*bbolt.Bucket) error) error {
	return b.db.Update(func(tx *bbolt.Tx) error { return write(tx.Bucket([]byte(bucket))) })
}

func bigEndian(number uint64) []byte { return binary.BigEndian.AppendUint64(nil, number) }

func parseBigEndian(data []byte) (uint64, error) {
	if len(data) != 8 {
		return 0, fmt.Errorf("%w: a number of %d bytes", ErrDamaged, len(data))
	}
	return binary.BigEndian.Uint64(data), nil
}

// FirstIndex implements hraft.LogStore.
func (b *boltStore) FirstIndex() (uint64, error) { return b.indexAt((*bbolt.Cursor).First) }

// LastIndex implements hraft.LogStore.
func (b *boltStore) LastIndex() (uint64, error) { return b.indexAt((*bbolt.Cursor).Last) }

func (b *boltStore) indexAt(move func(*bbolt.Cursor) (key, value []byte)) (index uint64, err error) {
	err = b.view(bucketLogs, func(logs *bbolt.Bucket) (err error) {
		if key, _ := move(logs.Cursor()); key != nil {
			index, err = parseBigEndian(key)
		}
		return err
	})
	return index, err
}

// GetLog implements hraft.LogStore.
func (b *boltStore) GetLog(index uint64, log *hraft.Log) error {
	return b.view(bucketLogs, func(logs *bbolt.Bucket) error {
		value := logs.Get(bigEndian(index))
		if value == nil {
			return hraft.ErrLogNotFound
		}
		*log = hraft.Log{} // the decoder would reuse its slices
		return codec.NewDecoderBytes(bytes.Clone(value), b.codec).Decode(log)
	})
}

// StoreLog implements hraft.LogStore.
func (b *boltStore) StoreLog(log *hraft.Log) error { return b.StoreLogs([]*hraft.Log{log}) }

// StoreLogs implements hraft.LogStore.
func (b *boltStore) StoreLogs(entries []*hraft.Log) error {
	return b.update(bucketLogs, func(logs *bbolt.Bucket) error {
		logs.FillPercent = 1
		var value []byte
		encoder := codec.NewEncoderBytes(&value, b.codec)
		for _, entry := range entries {
			value = make([]byte, 0, cacheBytes(entry)) // bbolt needs it until the commit
			encoder.ResetBytes(&value)
			if err := encoder.Encode(entry); err != nil {
				return err
			}
			if err := logs.Put(bigEndian(entry.Index), value); err != nil {
				return err
			}
		}
		return nil
	})
}

// DeleteRange implements hraft.LogStore.
func (b *boltStore) DeleteRange(from, to uint64) error {
	return b.update(bucketLogs, func(logs *bbolt.Bucket) error {
		// Next would skip a key after Delete only if this transaction had changed the page before the cursor reached it.
		cursor, last := logs.Cursor(), bigEndian(to)
		for key, _ := cursor.Seek(bigEndian(from)); key != nil && bytes.Compare(key, last) <= 0; key, _ = cursor.Next() {
			if err := cursor.Delete(); err != nil {
				return err
			}
		}
		return nil
	})
}

// Set implements hraft.StableStore.
func (b *boltStore) Set(key, value []byte) error {
	return b.update(bucketConf, func(conf *bbolt.Bucket) error { return conf.Put(key, value) })
}

// Get implements hraft.StableStore.
func (b *boltStore) Get(key []byte) (value []byte, err error) {
	err = b.view(bucketConf, func(conf *bbolt.Bucket) error {
		if value = bytes.Clone(conf.Get(key)); value == nil {
			return errKeyNotFound
		}
		return nil
	})
	return value, err
}

// SetUint64 implements hraft.StableStore.
func (b *boltStore) SetUint64(key []byte, value uint64) error { return b.Set(key, bigEndian(value)) }

// GetUint64 implements hraft.StableStore.
func (b *boltStore) GetUint64(key []byte) (uint64, error) {
	value, err := b.Get(key)
	if err != nil {
		return 0, err
	}
	return parseBigEndian(value)
}
