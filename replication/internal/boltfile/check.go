// Package boltfile checks a bbolt file before bbolt opens it.
//
// bbolt's pages have no checksums, except for the two meta pages. If a page number or a length is damaged, bbolt
// follows it and panics on its own goroutine. If the newer meta page is damaged, bbolt silently falls back to the
// previous transaction. If the file was truncated, a signal kills the process. This package therefore verifies the
// whole tree first. The caller must verify the values. The package also detects a database that was replaced by an
// older copy (generation.go).
package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
)

// The sizes and constants of bbolt's format, version 2. Numbers are in the machine's byte order.
const (
	magic           = 0xED0CDAED
	version         = 2
	pageHeaderBytes = 16
	metaBytes       = 64
	elementBytes    = 16
	bucketBytes     = 16
	branchPage      = 0x01
	leafPage        = 0x02
	bucketElement   = 0x01
	pageBytesMin    = 1 << 10
	pageBytesMax    = 1 << 24
)

var (
	errShort    = errors.New("too short")
	errChecksum = errors.New("checksum does not match")
	errMagic    = errors.New("not a bbolt file")
)

// meta is the content of a meta page.
type meta struct {
	pageBytes   int64
	root        uint64
	highWater   uint64
	freeList    uint64 // the page of the freelist
	transaction uint64
}

// element is one element of a page: a key with either a page number or a value.
type element struct {
	bucket bool
	key    []byte
	value  []byte
	page   uint64
}

// checker holds the state of one Check.
type checker struct {
	file  io.ReaderAt
	bytes int64
	meta  meta
	seen  map[uint64]bool
}

// Contents describe a valid file.
type Contents struct {
	// Transaction is the number of the last transaction.
	Transaction uint64
	// Pages are the pages in use.
	Pages map[uint64]bool
}

// Check verifies that bbolt can read the whole file and that neither meta page is damaged. A meta page is one sector
// long and is written last, so both remain readable after a crash. The file must have no freelist (NoFreelistSync) and
// no nested buckets, and must not be written during the check.
func Check(file io.ReaderAt, size int64) (Contents, error) {
	s := checker{file: file, bytes: size, seen: map[uint64]bool{0: true, 1: true}}
	if err := s.readMetas(); err != nil {
		return Contents{}, err
	}
	if err := s.walk(s.meta.root, nil, nil, true); err != nil {
		return Contents{}, err
	}
	return Contents{Transaction: s.meta.transaction, Pages: s.seen}, nil
}

func (c *checker) readMetas() error {
	first, err := c.readMeta(0)
	if err != nil {
		return fmt.Errorf("meta page 0: %w", err)
	}
	second, err := c.readMeta(first.pageBytes)
	if err != nil {
		return fmt.Errorf("meta page 1: %w", err)
	}
	if first.pageBytes != second.pageBytes || first.transaction%2 != 0 || second.transaction%2 != 1 {
		return errors.New("the meta pages are inconsistent")
	}
	older := first
	c.meta = second
	if first.transaction > second.transaction {
		c.meta, older = first, second
	}
	if c.meta.transaction != older.transaction+1 {
		return errors.New("the meta pages are more than one transaction apart")
	}
	if c.meta.freeList != math.MaxUint64 {
		// The freelist is never stored: bbolt rebuilds it from the tree.
		return errors.New("unexpected freelist")
	}
	if c.meta.highWater > uint64(c.bytes/c.meta.pageBytes) {
		return fmt.Errorf("%d pages in a file of %d bytes", c.meta.highWater, c.bytes)
	}
	return nil
}

func (c *checker) readMeta(offset int64) (meta, error) {
	page := make([]byte, pageHeaderBytes+metaBytes)
	if _, err := c.file.ReadAt(page, offset); err != nil {
		return meta{}, err
	}
	data, order := page[pageHeaderBytes:], binary.NativeEndian
	sum := fnv.New64a()
	_, _ = sum.Write(data[:metaBytes-8])
	found := meta{
		pageBytes: int64(order.Uint32(data[8:])), root: order.Uint64(data[16:]), highWater: order.Uint64(data[40:]),
		freeList: order.Uint64(data[32:]), transaction: order.Uint64(data[48:]),
	}
	switch {
	case order.Uint32(data) != magic || order.Uint32(data[4:]) != version:
		return meta{}, errMagic
	case order.Uint64(data[metaBytes-8:]) != sum.Sum64():
		return meta{}, errChecksum
	case found.pageBytes < pageBytesMin || found.pageBytes > pageBytesMax:
		return meta{}, fmt.Errorf("pages of %d bytes", found.pageBytes)
	}
	return found, nil
}

// walk checks a page and everything below it. All keys must be at or above least and, unless limit is nil, below
// limit. The root contains only buckets, and these are not nested.
func (c *checker) walk(number uint64, least, limit []byte, root bool) error {
	page, err := c.readPage(number)
	if err != nil {
		return fmt.Errorf("page %d: %w", number, err)
	}
	flags := binary.NativeEndian.Uint16(page[8:])
	elements, err := pageElements(page, flags)
	if err != nil {
		return fmt.Errorf("page %d: %w", number, err)
	}
	if err := checkOrder(elements, least, limit); err != nil {
		return fmt.Errorf("page %d: %w", number, err)
	}
	for i, element := range elements {
		below := limit
		if i+1 < len(elements) {
			below = elements[i+1].key
		}
		switch {
		case flags == branchPage:
			err = c.walk(element.page, element.key, below, root)
		case element.bucket && root:
			err = c.walkBucket(element.value)
		case element.bucket:
			err = errors.New("nested bucket")
		case root:
			err = fmt.Errorf("root key %q is not a bucket", element.key)
		}
		if err != nil {
			return fmt.Errorf("page %d: %w", number, err)
		}
	}
	return nil
}

// walkBucket checks a bucket, which has its own page or, if it is small, is stored inline.
func (c *checker) walkBucket(value []byte) error {
	if len(value) < bucketBytes {
		return errShort
	}
	if page := binary.NativeEndian.Uint64(value); page != 0 {
		return c.walk(page, nil, nil, false)
	}
	page := value[bucketBytes:]
	if len(page) < pageHeaderBytes {
		return errShort
	}
	flags := binary.NativeEndian.Uint16(page[8:])
	if flags != leafPage {
		return fmt.Errorf("inline page has invalid flags %#x", flags)
	}
	elements, err := pageElements(page, flags)
	if err != nil {
		return fmt.Errorf("inline page: %w", err)
	}
	for _, element := range elements {
		if element.bucket {
			return errors.New("nested bucket")
		}
	}
	return checkOrder(elements, nil, nil)
}

// readPage reads a page with its overflow pages and marks them as used. No page may be used twice.
func (c *checker) readPage(number uint64) ([]byte, error) {
	if number >= c.meta.highWater {
		return nil, fmt.Errorf("above the high-water mark %d", c.meta.highWater)
	}
	header := make([]byte, pageHeaderBytes)
	if _, err := c.file.ReadAt(header, int64(number)*c.meta.pageBytes); err != nil {
		return nil, err
	}
	if found := binary.NativeEndian.Uint64(header); found != number {
		return nil, fmt.Errorf("the header has page id %d", found)
	}
	count := uint64(binary.NativeEndian.Uint32(header[12:])) + 1
	if number+count > c.meta.highWater {
		return nil, fmt.Errorf("overflow pages exceed the high-water mark %d", c.meta.highWater)
	}
	for i := number; i < number+count; i++ {
		if c.seen[i] {
			return nil, fmt.Errorf("page %d is referenced twice", i)
		}
		c.seen[i] = true
	}
	page := make([]byte, int64(count)*c.meta.pageBytes)
	_, err := c.file.ReadAt(page, int64(number)*c.meta.pageBytes)
	return page, err
}

// pageElements parses the elements of a branch or leaf page.
func pageElements(page []byte, flags uint16) ([]element, error) {
	if flags != branchPage && flags != leafPage {
		return nil, fmt.Errorf("invalid flags %#x", flags)
	}
	count := int(binary.NativeEndian.Uint16(page[10:]))
	if pageHeaderBytes+count*elementBytes > len(page) {
		return nil, fmt.Errorf("%d elements in %d bytes", count, len(page))
	}
	if flags == branchPage && count == 0 {
		return nil, errors.New("empty branch page")
	}
	elements := make([]element, count)
	for i := range elements {
		at := pageHeaderBytes + i*elementBytes
		element, err := pageElement(page, at, flags)
		if err != nil {
			return nil, fmt.Errorf("element %d: %w", i, err)
		}
		elements[i] = element
	}
	return elements, nil
}

func pageElement(page []byte, at int, flags uint16) (element, error) {
	order, head := binary.NativeEndian, page[at:at+elementBytes]
	if flags == branchPage {
		key, err := slice(page, at, order.Uint32(head), order.Uint32(head[4:]))
		return element{key: key, page: order.Uint64(head[8:])}, err
	}
	mark := order.Uint32(head)
	if mark > bucketElement {
		return element{}, fmt.Errorf("invalid flags %#x", mark)
	}
	position, keyBytes, valueBytes := order.Uint32(head[4:]), order.Uint32(head[8:]), order.Uint32(head[12:])
	key, err := slice(page, at, position, keyBytes)
	if err != nil {
		return element{}, err
	}
	end := uint64(position) + uint64(keyBytes)
	if end > math.MaxUint32 {
		return element{}, errShort
	}
	value, err := slice(page, at, uint32(end), valueBytes)
	return element{bucket: mark == bucketElement, key: key, value: value}, err
}

// slice returns length bytes of the page, starting at position bytes after at.
func slice(page []byte, at int, position, length uint32) ([]byte, error) {
	start := int64(at) + int64(position)
	end := start + int64(length)
	if position < elementBytes || end > int64(len(page)) {
		return nil, errShort
	}
	return page[start:end], nil
}

func checkOrder(elements []element, least, limit []byte) error {
	for i, element := range elements {
		switch {
		case len(element.key) == 0:
			return errors.New("an empty key")
		case i == 0 && bytes.Compare(element.key, least) < 0,
			i > 0 && bytes.Compare(element.key, elements[i-1].key) <= 0,
			limit != nil && bytes.Compare(element.key, limit) >= 0:
			return fmt.Errorf("element %d is out of order", i)
		}
	}
	return nil
}
