// Package bucket keeps backups in a bucket of an S3-compatible object store.
package bucket

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/base/env"
)

const (
	// retryTimeout is how long an operation is retried after its first failure. Until the store has responded once, the address is
	// more likely wrong than the store down, and connectTimeout applies.
	retryTimeout   = 5 * time.Minute
	connectTimeout = 10 * time.Second
	backoffMin     = 250 * time.Millisecond
	backoffMax     = 15 * time.Second
	// requestTimeout bounds a request for credentials.
	requestTimeout = time.Minute
)

// Bucket is a backup.Store.
type Bucket struct {
	name, prefix string
	retrying     func(error, time.Duration)
	// located asks the store for the bucket's region, unless one was given. fallback is for stores that cannot answer that.
	located, fallback *minio.Client
	chosen            atomic.Pointer[minio.Client]
	responded         atomic.Bool
}

// String is part of backup.Store.
func (b *Bucket) String() string { return Scheme + b.name + "/" + b.prefix }

// Write is part of backup.Store.
func (b *Bucket) Write(ctx context.Context, name string, data []byte) error {
	return b.retry(ctx, "writing "+b.prefix+name, func(ctx context.Context, client *minio.Client) error {
		return b.put(ctx, client, name, data, minio.PutObjectOptions{})
	})
}

func (b *Bucket) put(ctx context.Context, client *minio.Client, name string, data []byte, options minio.PutObjectOptions) error {
	options.DisableMultipart = true
	options.SendContentMd5 = true // Object Lock requires a checksum
	_, err := client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(data), int64(len(data)), options)
	return err
}

// Replace is part of backup.Store. It reads the object, and writes on the condition that the ETag is still the same. It is not atomic
// on a store that ignores or rejects conditions.
func (b *Bucket) Replace(ctx context.Context, name string, old, data []byte) error {
	return b.retry(ctx, "replacing "+b.prefix+name, func(ctx context.Context, client *minio.Client) error {
		for conditional := true; ; conditional = false {
			found, etag, err := b.get(ctx, client, name, int64(max(len(old), len(data))))
			switch {
			case err == nil && bytes.Equal(found, data): // the response to an earlier attempt was lost
				return nil
			case err != nil && !errors.Is(err, backup.ErrDamaged) && responseOf(err).Code != minio.NoSuchKey:
				return err
			case errors.Is(err, backup.ErrDamaged) || !bytes.Equal(found, old):
				return fmt.Errorf("%w: %s has changed in %s", backup.ErrBusy, name, b)
			}
			var options minio.PutObjectOptions
			if conditional && old == nil {
				options.SetMatchETagExcept("*")
			} else if conditional {
				options.SetMatchETag(etag)
			}
			// If the condition fails and the next read shows no change, the store does not implement it.
			err = b.put(ctx, client, name, data, options)
			if code := responseOf(err).StatusCode; !conditional || code != http.StatusPreconditionFailed && code != http.StatusNotImplemented {
				return err
			}
		}
	})
}

// Read is part of backup.Store.
func (b *Bucket) Read(ctx context.Context, name string, most int64) (data []byte, err error) {
	err = b.retry(ctx, "reading "+b.prefix+name, func(ctx context.Context, client *minio.Client) (err error) {
		data, _, err = b.get(ctx, client, name, most)
		return err
	})
	return data, err
}

func (b *Bucket) get(ctx context.Context, client *minio.Client, name string, most int64) (data []byte, etag string, err error) {
	body, info, _, err := minio.Core{Client: client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, "", err
	}
	b.responded.Store(true)
	data, err = backup.ReadLimited(body, name, info.Size, most)
	return data, info.ETag, errors.Join(err, body.Close())
}

// List is part of backup.Store.
func (b *Bucket) List(ctx context.Context) (sizes map[string]int64, err error) {
	err = b.retry(ctx, "listing "+b.prefix+"*", func(ctx context.Context, client *minio.Client) error {
		sizes = map[string]int64{}
		for object := range client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix}) {
			if object.Err != nil {
				return object.Err
			}
			if name := strings.TrimPrefix(object.Key, b.prefix); name != "" && !strings.HasSuffix(name, "/") {
				sizes[name] = object.Size
			}
		}
		return ctx.Err() // the iterator ends silently when its context does
	})
	return sizes, err
}

// Remove is part of backup.Store.
func (b *Bucket) Remove(ctx context.Context, name string) error {
	return b.retry(ctx, "deleting "+b.prefix+name, func(ctx context.Context, client *minio.Client) error {
		return client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	})
}

// retry repeats an idempotent operation with exponential backoff while it fails transiently. A stall is such a failure.
func (b *Bucket) retry(ctx context.Context, action string, operation func(context.Context, *minio.Client) error) error {
	subject := b.name + ": " + action
	var failingSince time.Time
	for backoff := backoffMin; ; backoff = min(2*backoff, backoffMax) {
		err := b.attempt(ctx, operation)
		if err == nil || responseOf(err).StatusCode != 0 {
			b.responded.Store(true)
		}
		if failingSince.IsZero() {
			failingSince = time.Now()
		}
		limit := connectTimeout
		if b.responded.Load() {
			limit = retryTimeout
		}
		switch {
		case err == nil || errors.Is(err, backup.ErrDamaged) || errors.Is(err, backup.ErrBusy):
			return err
		case responseOf(err).Code == minio.NoSuchKey:
			return fmt.Errorf("backup: bucket %s: %w: %w", subject, fs.ErrNotExist, err)
		case ctx.Err() != nil || !transient(err):
			return fmt.Errorf("backup: bucket %s: %w", subject, err)
		case time.Since(failingSince) >= limit:
			return fmt.Errorf("backup: bucket %s: retried for %v: %w", subject, limit, err)
		}
		delay := min(backoff/2+rand.N(backoff/2), limit-time.Since(failingSince))
		if b.retrying != nil {
			b.retrying(err, delay)
		}
		if !env.Pause(ctx, delay) {
			return fmt.Errorf("backup: bucket %s: %w, after: %w", subject, ctx.Err(), err)
		}
	}
}

func (b *Bucket) attempt(ctx context.Context, operation func(context.Context, *minio.Client) error) (err error) {
	ctx, stop := withWatchdog(ctx)
	defer stop()
	defer func() {
		if err != nil && errors.Is(context.Cause(ctx), errStalled) {
			err = errStalled
		}
	}()
	if b.chosen.Load() == nil {
		_, err := b.located.GetBucketLocation(ctx, b.name)
		switch {
		case err == nil:
			b.chosen.Store(b.located)
		case transient(err):
			return err
		default: // if the cause is another one, the operation reports it
			b.chosen.Store(b.fallback)
		}
	}
	return operation(ctx, b.chosen.Load())
}

// responseOf returns the store's error response, or the zero value.
func responseOf(err error) (response minio.ErrorResponse) {
	_ = errors.As(err, &response)
	return response
}

// transient reports whether a retry may succeed.
func transient(err error) bool {
	var untrusted *tls.CertificateVerificationError
	switch response := responseOf(err); {
	case response.Code == "RequestTimeout", response.Code == "ConditionalRequestConflict", response.Code == "BadDigest":
		return true
	case response.StatusCode == 0: // the connection failed, possibly within the body
		return !errors.As(err, &untrusted) && !errors.Is(err, http.ErrSchemeMismatch)
	default:
		code := response.StatusCode
		return code == http.StatusRequestTimeout || code == http.StatusTooManyRequests || code >= 500 && code != http.StatusNotImplemented
	}
}
