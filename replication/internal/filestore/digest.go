package filestore

import (
	"crypto/sha256"
	"hash"
	"hash/crc32"

	"github.com/viewline/viewline/replication"
)

// A restore reads files that the Store has just written or verified, and computing their SHA-256 again can take a third
// of its time. So the Store remembers the CRC-32C of content that matches its ID, and a restore compares only that.

// digest computes the ID and the CRC of a file's content.
type digest struct {
	sha hash.Hash // nil if only the CRC is needed
	crc uint32
	// verifiedCRC is that of the intact file, if sha is nil.
	verifiedCRC uint32
}

func newDigest() digest { return digest{sha: sha256.New()} }

// restoreDigest returns the cheapest digest that detects the damage of a held file.
func (s *Store) restoreDigest(id replication.FileID) digest {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[id]; e != nil && e.hasCRC {
		return digest{verifiedCRC: e.crc}
	}
	return newDigest()
}

// setCRC records the CRC of content that matches the ID of a held file.
func (s *Store) setCRC(id replication.FileID, crc uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[id]; e != nil {
		e.crc, e.hasCRC = crc, true
	}
}

func (d *digest) add(data []byte) {
	d.crc = crc32.Update(d.crc, crc32.MakeTable(crc32.Castagnoli), data)
	if d.sha != nil {
		_, _ = d.sha.Write(data) // a hash never fails
	}
}

func (d *digest) reset() {
	d.crc = 0
	if d.sha != nil {
		d.sha.Reset()
	}
}

// id returns the ID of the content. The digest must come from newDigest.
func (d *digest) id() replication.FileID { return replication.FileID(d.sha.Sum(nil)) }

// matches reports whether the content is that of the file with an ID.
func (d *digest) matches(id replication.FileID) bool {
	if d.sha == nil {
		return d.crc == d.verifiedCRC
	}
	return d.id() == id
}
