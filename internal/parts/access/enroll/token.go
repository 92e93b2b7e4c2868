package enroll

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/viewline/viewline/internal/base/text/textfile"
)

const (
	tokenPrefix = "vljoin_"
	secretBytes = 32
	// fileBytesMax leaves room for white space and UTF-16.
	fileBytesMax = 4096
)

// ErrMalformed means that a text is not a join token. No error of this package quotes the text.
var ErrMalformed = errors.New("not a join token: need the one line that viewline nodes token prints, which starts with " + tokenPrefix)

// Key is derived from a token, and is all that the protocol needs. It is as secret as the token.
type Key [sha256.Size]byte

// NewToken returns a random token and its key.
func NewToken() (token string, key Key) {
	secret := make([]byte, secretBytes)
	_, _ = rand.Read(secret) // it never fails
	return tokenPrefix + hex.EncodeToString(secret), keyOf(secret)
}

// LooksLikeToken reports whether a text may contain a token, and so must not be printed.
func LooksLikeToken(text string) bool { return strings.Contains(text, tokenPrefix) }

// Redact removes the secrets of all tokens from a text.
func Redact(text string) string {
	parts := strings.Split(text, tokenPrefix)
	for i := 1; i < len(parts); i++ {
		if rest := strings.TrimLeft(parts[i], "0123456789abcdefABCDEF"); rest != parts[i] {
			parts[i] = "REDACTED" + rest
		}
	}
	return strings.Join(parts, tokenPrefix)
}

// ParseToken returns the key of a token, which may have white space around it.
func ParseToken(text string) (Key, error) {
	digits, found := strings.CutPrefix(strings.TrimSpace(text), tokenPrefix)
	secret, err := hex.DecodeString(digits)
	if !found || err != nil || len(secret) != secretBytes {
		return Key{}, ErrMalformed
	}
	return keyOf(secret), nil
}

// ReadToken returns the key of the token in a text file.
func ReadToken(path string) (Key, error) {
	if LooksLikeToken(path) {
		return Key{}, errors.New("need the name of a file, not the token itself, which other processes can see in the arguments")
	}
	file, err := os.Open(path)
	if err != nil {
		return Key{}, err
	}
	defer file.Close() //nolint:errcheck // it was only read
	data, err := io.ReadAll(io.LimitReader(file, fileBytesMax+1))
	if err != nil {
		return Key{}, err
	}
	text, err := textfile.Decode(data)
	if err != nil {
		return Key{}, fmt.Errorf("%s: %w", path, err)
	}
	key, err := ParseToken(text)
	if err != nil || len(data) > fileBytesMax {
		return Key{}, fmt.Errorf("%s: %w", path, ErrMalformed)
	}
	return key, nil
}

func keyOf(secret []byte) Key { return Key(mac(secret, "viewline join key", nil)) }

// ID identifies the token in lists and logs. It reveals nothing about the key.
func (k Key) ID() uint64 { return binary.BigEndian.Uint64(mac(k[:], "viewline join id", nil)) }

// Format prints the id in place of the key, for every verb.
func (k Key) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "join token %016x", k.ID()) }

func mac(key []byte, label string, message []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(label))
	h.Write(message)
	return h.Sum(nil)
}
