package archtest

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDocumentsNameTestsThatExist finds claims whose test was renamed or removed.
func TestDocumentsNameTestsThatExist(t *testing.T) {
	exists := map[string]bool{}
	declared := regexp.MustCompile(`\nfunc ((?:Test|Fuzz)\w*)\(`) // a literal prefix makes the search fast
	for _, text := range filesNamed(t, "*_test.go") {
		for _, found := range declared.FindAllStringSubmatch(text, -1) {
			exists[found[1]] = true
		}
	}
	named := regexp.MustCompile(`\b(?:Test|Fuzz)[A-Z]\w*`)
	count, missing := 0, []string{}
	for _, document := range documents(t) {
		for _, name := range named.FindAllString(readDocument(t, document), -1) {
			if count++; !exists[name] {
				missing = append(missing, document+" names "+name)
			}
		}
	}
	require.Empty(t, missing)
	require.Greater(t, count, 100, "too few matches")
}

// TestDocumentsNameCasesThatExist checks references to the conformance suite, such as TestConformance (AddAMember).
func TestDocumentsNameCasesThatExist(t *testing.T) {
	exists := map[string]bool{}
	for _, found := range regexp.MustCompile(`\{"([A-Z]\w+)", `).FindAllStringSubmatch(readDocument(t, "replication/replicationtest/run.go"), -1) {
		exists[found[1]] = true
	}
	require.Greater(t, len(exists), 50)
	reference, count := regexp.MustCompile(`TestConformance\s+\(([\w,\s]+)\)`), 0
	for _, document := range documents(t) {
		for _, named := range reference.FindAllStringSubmatch(readDocument(t, document), -1) {
			for name := range strings.FieldsSeq(strings.ReplaceAll(named[1], ",", " ")) {
				require.True(t, exists[name], "%s names the case %s", document, name)
				count++
			}
		}
	}
	require.Greater(t, count, 4, "too few matches")
}

// TestDocumentsLinkToWhatExists checks links to files, and to headings within them.
func TestDocumentsLinkToWhatExists(t *testing.T) {
	count := 0
	for _, document := range documents(t) {
		for _, link := range regexp.MustCompile(`\]\(([^):]+)\)`).FindAllStringSubmatch(readDocument(t, document), -1) {
			file, heading, _ := strings.Cut(link[1], "#")
			target := filepath.Join(filepath.Dir(document), file)
			if file == "" {
				target = document
			}
			_, err := os.Stat(filepath.Join(root(t), target))
			require.NoError(t, err, "%s links to %s", document, link[1])
			if heading != "" {
				require.Contains(t, anchors(readDocument(t, target)), heading, "%s links to %s", document, link[1])
			}
			count++
		}
	}
	require.Greater(t, count, 20, "too few matches")
}

// TestSourcesNamePagesThatExist checks the pages that comments, help texts, scripts and configuration files mention.
func TestSourcesNamePagesThatExist(t *testing.T) {
	mention := regexp.MustCompile(`\b(docs/[\w/-]+\.md|(?:ARCHITECTURE|CONTRIBUTING)\.md)(?:#([\w-]+))?`)
	pages, count := documents(t), 0
	for _, pattern := range []string{
		"*.go", "*.proto", "*.yml", "*.service", "*.toml", "*.sh", "*.py", "*.js", "openapi.*", "Makefile",
	} {
		for _, text := range filesNamed(t, pattern) {
			for line := range strings.Lines(text) {
				if !strings.Contains(line, ".md") { // much faster than the regular expression
					continue
				}
				for _, found := range mention.FindAllStringSubmatch(line, -1) {
					require.Contains(t, pages, found[1], line)
					if count++; found[2] != "" {
						require.Contains(t, anchors(readDocument(t, found[1])), found[2], line)
					}
				}
			}
		}
	}
	require.Greater(t, count, 50, "too few matches")
}

func TestIndexListsEveryPage(t *testing.T) {
	index := readDocument(t, "docs/README.md")
	for _, document := range documents(t) {
		if page, inDocs := strings.CutPrefix(document, "docs/"); inDocs && page != "README.md" {
			require.True(t, strings.Contains(index, "]("+page+")"), "docs/README.md does not list %s", page)
		}
	}
}

// TestUserPagesAreShort has one limit for all pages that users read, so that moving text between them gains nothing. It
// counts words as wc does, including code and markup.
func TestUserPagesAreShort(t *testing.T) {
	words := 0
	for _, page := range documents(t) {
		if page == "README.md" || strings.HasPrefix(page, "docs/") && !strings.HasPrefix(page, "docs/internals/") {
			words += len(strings.Fields(readDocument(t, page)))
		}
	}
	require.Greater(t, words, 10_000, "too few pages")
	const wordsMax = 42_600 // as in release 1.5.0
	require.LessOrEqual(t, words, wordsMax, "leave out what users do not need; do not compress sentences")
}

// TestManualIsShort limits the top-level pages and docs together, so that the internals and the changelog cannot grow
// unnoticed. It counts words as TestUserPagesAreShort does.
func TestManualIsShort(t *testing.T) {
	words := 0
	for _, page := range documents(t) {
		words += len(strings.Fields(readDocument(t, page)))
	}
	require.Greater(t, words, 50_000, "too few pages")
	const wordsMax = 68_400 // as in release 1.5.0
	require.LessOrEqual(t, words, wordsMax, "leave out repetition and what the code says; do not compress sentences")
}

func TestTableCellsAreShort(t *testing.T) {
	tableRow, count := regexp.MustCompile(`(?m)^ *\|.*`), 0
	for _, document := range documents(t) {
		for _, row := range tableRow.FindAllString(codeFence.ReplaceAllString(readDocument(t, document), ""), -1) {
			for cell := range strings.SplitSeq(strings.ReplaceAll(row, `\|`, "/"), "|") {
				require.LessOrEqual(t, len(strings.Fields(cell)), 30, "%s needs a paragraph for: %s", document, cell)
			}
			count++
		}
	}
	require.Greater(t, count, 500, "too few matches")
}

// TestReadmeShowsTheTransferExample ties the program in README.md to examples/transfer, which is compiled and tested.
func TestReadmeShowsTheTransferExample(t *testing.T) {
	_, code, found := strings.Cut(readDocument(t, "examples/transfer/main.go"), "package main\n")
	require.True(t, found)
	require.Contains(t, codeBlocks(readDocument(t, "README.md")), codeBlock{"go", "package main\n" + code})
}

// TestGuideSnippetsAreCompiled checks that each Go block of the programming guides is an excerpt of an example file.
// Comments and spacing may differ, and "// ..." stands for omitted code.
func TestGuideSnippetsAreCompiled(t *testing.T) {
	// The fault helpers need a *testing.T, so their examples are tests.
	sources := append(filesNamed(t, "example*_test.go"), readDocument(t, "cluster/clustertest/faults_test.go"))
	sources = append(sources, readDocument(t, "examples/shop/main.go"))
	for i := range sources {
		sources[i] = goTokens(sources[i])
	}
	blocks := codeBlocks(readDocument(t, "docs/guide/TABLES.md"))
	for _, page := range []string{"docs/guide/TRANSACTIONS.md", "docs/guide/REPLICATION.md"} {
		snippets := codeBlocks(readDocument(t, page))
		require.Greater(t, len(snippets), 5, "too few matches in %s", page)
		blocks = append(blocks, snippets...)
	}
	for _, block := range blocks {
		var parts []string
		for part := range strings.SplitSeq(block.text, "// ...\n") {
			parts = append(parts, regexp.QuoteMeta(goTokens(part)))
		}
		excerpt := regexp.MustCompile("(?s)" + strings.Join(parts, ".*"))
		require.True(t, slices.ContainsFunc(sources, excerpt.MatchString), "no example contains:\n%s", block.text)
	}
}

// goTokens returns the tokens of Go code, without comments, each surrounded by spaces.
func goTokens(code string) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(code)), []byte(code), nil, 0)
	var tokens strings.Builder
	for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
		if !kind.IsLiteral() {
			text = kind.String()
		}
		tokens.WriteString(" " + text + " ")
	}
	return tokens.String()
}

// documents returns the paths of all pages of the manual, relative to the repository.
func documents(t *testing.T) []string {
	var all []string
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		paths, err := fs.Glob(os.DirFS(root(t)), pattern)
		require.NoError(t, err)
		all = append(all, paths...)
	}
	return all
}

func readDocument(t *testing.T, path string) string {
	text, err := os.ReadFile(filepath.Join(root(t), path))
	require.NoError(t, err)
	return string(text)
}

// filesNamed returns the contents of all files outside testdata whose base name matches a pattern.
func filesNamed(t *testing.T, pattern string) (texts []string) {
	require.NoError(t, fs.WalkDir(os.DirFS(root(t)), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && (entry.Name() == "node_modules" || entry.Name() == "testdata") {
			return fs.SkipDir
		}
		if matches, _ := filepath.Match(pattern, filepath.Base(path)); matches {
			texts = append(texts, readDocument(t, path))
		}
		return err
	}))
	return texts
}

// codeBlock is a fenced code block of a Markdown page.
type codeBlock struct{ language, text string }

var codeFence = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```\n")

func codeBlocks(page string) (blocks []codeBlock) {
	for _, found := range codeFence.FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, codeBlock{found[1], found[2]})
	}
	return blocks
}

// anchors returns the link names of a page's headings.
func anchors(text string) (names []string) {
	punctuation := regexp.MustCompile(`[^a-z0-9 -]`)
	for _, heading := range regexp.MustCompile(`\n#+ (.*)`).FindAllStringSubmatch("\n"+text, -1) {
		name := punctuation.ReplaceAllString(strings.ToLower(heading[1]), "")
		names = append(names, strings.ReplaceAll(name, " ", "-"))
	}
	return names
}
