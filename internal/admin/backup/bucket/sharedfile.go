package bucket

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/viewline/viewline/internal/base/text/textfile"
)

// sharedLineBytesMax leaves room for any session token.
const sharedLineBytesMax = 1 << 20

// settings have keys in lower case. The lines of a value are separated by "\n".
type settings map[string]string

// sharedFile is a config or credentials file of Amazon's tools. They read it with Python's configparser, whose rules
// for indentation, case and comments differ from those of INI libraries.
type sharedFile struct {
	headers  []string // in the order of the file
	sections map[string]settings
}

// readSharedFile reads the file that a variable names, or else one in ~/.aws. A missing file is empty.
func readSharedFile(variable, name string) (parsed sharedFile, err error) {
	path := sharedPath(variable, name)
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return parsed, nil
	}
	if err == nil {
		parsed, err = parseSharedFile(file)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		return parsed, fmt.Errorf("%w: credentials=profile: %s: %w", ErrAddress, path, err)
	}
	return parsed, nil
}

// sharedPath expands ~ and variables, which a service manager leaves as they are.
func sharedPath(variable, name string) string {
	path := os.Expand(os.Getenv(variable), func(inner string) string {
		if value, found := os.LookupEnv(inner); found {
			return value
		}
		return "$" + inner
	})
	if path == "" {
		path = "~/.aws/" + name
	}
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(filepath.ToSlash(path), "~/") {
		return filepath.Join(home, path[1:])
	}
	return path
}

// parseSharedFile also accepts what configparser rejects, but has a clear meaning: a byte-order mark, repeated sections
// and keys, of which the last counts, and keys outside any section. Its errors quote no line, which may have a secret.
func parseSharedFile(r io.Reader) (sharedFile, error) {
	file := sharedFile{sections: map[string]settings{}}
	section := settings{}
	var key string
	var keyIndent int
	lines := textfile.NewScanner(r)
	lines.Buffer(nil, sharedLineBytesMax)
	for number := 1; lines.Scan(); number++ {
		if err := textfile.CheckLine(number, lines.Text()); err != nil {
			return file, err
		}
		line := strings.TrimSpace(lines.Text())
		indent := slices.IndexFunc([]rune(lines.Text()), func(c rune) bool { return !unicode.IsSpace(c) })
		headerEnd := strings.LastIndexByte(line, ']')
		delimiter := strings.IndexAny(line, "=:")
		switch {
		case line == "" || line[0] == '#' || line[0] == ';':
		case key != "" && indent > keyIndent:
			section[key] += "\n" + line
		case line[0] == '[' && headerEnd > 1:
			section = file.add(line[1:headerEnd])
			key = ""
		case delimiter > 0:
			key = strings.ToLower(strings.TrimSpace(line[:delimiter]))
			keyIndent = indent
			section[key] = strings.TrimSpace(line[delimiter+1:])
		default:
			return file, fmt.Errorf("line %d must be [SECTION], KEY = VALUE or a comment", number)
		}
	}
	return file, lines.Err()
}

func (f *sharedFile) add(header string) settings {
	if f.sections[header] == nil {
		f.headers = append(f.headers, header)
		f.sections[header] = settings{}
	}
	return f.sections[header]
}

// section returns the settings under a header, with those that it inherits from [DEFAULT], or nil.
func (f *sharedFile) section(header string) settings {
	if f.sections[header] == nil {
		return nil
	}
	merged := settings{}
	maps.Copy(merged, f.sections["DEFAULT"])
	maps.Copy(merged, f.sections[header])
	return merged
}

// find returns the last section [KIND NAME] of a config file, or nil.
func (f *sharedFile) find(kind, name string) settings {
	for _, header := range slices.Backward(f.headers) {
		words := shellWords(header)
		isDefault := kind == "profile" && name == "default" && header == name
		if isDefault || (strings.HasPrefix(header, kind) && len(words) == 2 && words[1] == name) {
			return f.section(header)
		}
	}
	return f.section(kind + " " + name) // a name with spaces but no quotes, under which minio-go finds credentials
}

// shellWords splits a text as a POSIX shell does. It returns nil if a quote or an escape is incomplete.
func shellWords(text string) (words []string) {
	var quote rune
	var inWord, isEscaped bool
	for _, c := range text {
		if quote == 0 && !isEscaped && (c == ' ' || c == '\t') {
			inWord = false
			continue
		}
		if !inWord {
			words = append(words, "")
			inWord = true
		}
		word := &words[len(words)-1]
		switch {
		case isEscaped:
			if quote != 0 && c != quote && c != '\\' {
				*word += `\`
			}
			*word += string(c)
			isEscaped = false
		case c == '\\' && quote != '\'':
			isEscaped = true
		case c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		default:
			*word += string(c)
		}
	}
	if quote != 0 || isEscaped {
		return nil
	}
	return words
}

// nestedValue returns a setting in the indented lines of a value. Unlike other keys, its case matters.
func nestedValue(value, key string) (nested string) {
	for _, line := range strings.Split(value, "\n")[1:] {
		if end := strings.IndexAny(line, "=:"); end > 0 && strings.TrimSpace(line[:end]) == key {
			nested = strings.TrimSpace(line[end+1:])
		}
	}
	return nested
}
