package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/script"
	"github.com/viewline/viewline/txn"
)

const versionHeader = "Viewline-Version"

// key returns the key in the path or in the query.
func (c *call) key() (string, error) {
	key, inPath := strings.CutPrefix(c.r.URL.Path, "/v1/keys/")
	if !inPath {
		key = c.query.Get("key")
	}
	if key == "" || len(c.query["key"]) > 1 {
		return "", errorf(codeInvalid, "give one key, as /v1/keys/KEY or /v1/keys?key=KEY; to scan, use POST /v1/read")
	}
	return key, txn.CheckOID(key)
}

func (c *call) getKey() error {
	key, err := c.key()
	if err != nil {
		return err
	}
	ctx, cancel := c.withTimeout()
	defer cancel()
	object, err := c.clerk.GetObject(ctx, key)
	if err != nil {
		return err
	}
	value := object.Value
	if err := c.reserve(len(value)); err != nil {
		return err
	}
	tag, conditions := entityTag(value), c.preconditions()
	if fault := conditions.matchFault(tag); fault != "" {
		return conditionError(key, clerk.Value{Present: true, Bytes: value}, fault)
	}
	c.w.Header().Set("ETag", tag)
	c.w.Header().Set(versionHeader, strconv.FormatUint(uint64(object.Version), 10))
	if conditions.noneMatchFault(tag) != "" {
		return c.send(http.StatusNotModified, "", nil)
	}
	return c.send(http.StatusOK, "application/octet-stream", value)
}

func (c *call) putKey() error {
	var ttl duration
	if c.query.Has("ttl") {
		if err := ttl.UnmarshalText([]byte(c.query.Get("ttl"))); err != nil {
			return errorf(codeInvalid, "ttl: %v", err)
		}
	}
	value, err := c.readBody(txn.ValueBytesMax)
	if err != nil {
		return err
	}
	at, err := c.writeKey(value, ttl, func(tx *clerk.Txn, key string) error {
		if ttl > 0 {
			return tx.PutFor(key, value, time.Duration(ttl))
		}
		return tx.Put(key, value)
	})
	if err != nil {
		return err
	}
	c.w.Header().Set("ETag", entityTag(value))
	return c.sendJSON(http.StatusOK, commitResponse{At: at})
}

func (c *call) deleteKey() error {
	at, err := c.writeKey(nil, 0, (*clerk.Txn).Delete)
	if err != nil {
		return err
	}
	return c.sendJSON(http.StatusOK, commitResponse{At: at})
}

// writeKey commits a write of the request's key, if the request's preconditions hold.
func (c *call) writeKey(value []byte, ttl duration, write func(tx *clerk.Txn, key string) error) (timestamp, error) {
	key, err := c.key()
	if err != nil {
		return 0, err
	}
	conditions := c.preconditions()
	identity := []string{c.r.Method, key, time.Duration(ttl).String(), conditions.match, conditions.noneMatch}
	version := clerk.AnyVersion
	if c.query.Has("version") {
		if version, err = script.ParseVersion(c.query.Get("version")); err != nil {
			return 0, errorf(codeInvalid, "%v", err)
		}
		identity = append(identity, c.query.Get("version"))
	}
	isRaw, err := c.isRaw()
	if err != nil {
		return 0, err
	}
	if isRaw {
		identity = append(identity, "raw")
	}
	ctx, cancel := c.withTimeout()
	defer cancel()
	refusal := c.checkLinked(ctx, isRaw, []string{key})
	return c.execute(ctx, identity, value, func(ctx context.Context, tx *clerk.Txn) error {
		if refusal != nil {
			return refusal
		}
		if conditions != (preconditions{}) {
			if err := conditions.check(ctx, tx, key); err != nil {
				return err
			}
		}
		if err := tx.ExpectVersion(ctx, key, version); err != nil {
			return err
		}
		return write(tx, key)
	})
}

// entityTag returns the ETag of a value.
func entityTag(value []byte) string {
	sum := sha256.Sum256(value)
	return `"` + hex.EncodeToString(sum[:16]) + `"`
}

// preconditions are the headers If-Match and If-None-Match. The tag of an absent key is "".
type preconditions struct{ match, noneMatch string }

func (c *call) preconditions() preconditions {
	list := func(name string) string {
		if values := c.r.Header[name]; values != nil {
			return strings.Join(values, ",") + "," // idempotency records cover this text
		}
		return ""
	}
	return preconditions{list("If-Match"), list("If-None-Match")}
}

// check reads a key, and returns an error if it fails a precondition.
func (p preconditions) check(ctx context.Context, tx *clerk.Txn, key string) error {
	values, err := tx.GetMulti(ctx, key)
	if err != nil {
		return err
	}
	tag := ""
	if values[0].Present {
		tag = entityTag(values[0].Bytes)
	}
	if fault := cmp.Or(p.matchFault(tag), p.noneMatchFault(tag)); fault != "" {
		return conditionError(key, values[0], fault)
	}
	return nil
}

// matchFault says why If-Match fails, or returns "".
func (p preconditions) matchFault(tag string) string {
	switch {
	case p.match == "" || listsTag(p.match, tag):
		return ""
	case tag == "":
		return "If-Match: the key is absent"
	}
	return "If-Match: the key's ETag is " + tag
}

// noneMatchFault says why If-None-Match fails, or returns "".
func (p preconditions) noneMatchFault(tag string) string {
	if listsTag(strings.ReplaceAll(p.noneMatch, `W/"`, `"`), tag) {
		return "If-None-Match: the key exists with ETag " + tag
	}
	return ""
}

func listsTag(list, tag string) bool {
	for listed := range strings.SplitSeq(list, ",") {
		if listed = strings.TrimSpace(listed); tag != "" && (listed == tag || listed == "*") {
			return true
		}
	}
	return false
}
