package console

import (
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"strings"

	"github.com/viewline/viewline/internal/parts/trace"
)

//go:embed page
var pageFiles embed.FS

// The markers in index.html.
const (
	headMarker = "<!-- policy and styles -->"
	bodyMarker = "<!-- recording and scripts -->"
)

// page is the assembled page and its content security policy.
type page struct{ html, policy string }

// assemble builds the page. With a recording, which is JSON, the page may not connect to anything.
func assemble(files fs.FS, recording []byte) (page, error) {
	index, err := fs.ReadFile(files, "page/index.html")
	if err != nil {
		return page{}, err
	}
	style, styleHash, err := inline(files, "style", "page/*.css")
	if err != nil {
		return page{}, err
	}
	script, scriptHash, err := inline(files, "script", "page/*.js")
	if err != nil {
		return page{}, err
	}
	connect := "'self'"
	if recording != nil {
		connect, script = "'none'", `<script type="application/json" id="recording">`+string(recording)+"</script>\n"+script
	}
	policy := fmt.Sprintf("default-src 'none'; script-src %s; style-src %s; img-src data:; connect-src %s; base-uri 'none'; form-action 'none'",
		scriptHash, styleHash, connect)
	head := `<meta http-equiv="Content-Security-Policy" content="` + policy + "\">\n" + style
	if strings.Count(string(index), headMarker) != 1 || strings.Count(string(index), bodyMarker) != 1 {
		return page{}, fmt.Errorf("console: index.html must contain each of %s and %s once", headMarker, bodyMarker)
	}
	return page{html: strings.NewReplacer(headMarker, head, bodyMarker, script).Replace(string(index)), policy: policy}, nil
}

// inline concatenates files into one element, and returns it with the source expression that allows it in a policy.
func inline(files fs.FS, tag, pattern string) (element, source string, err error) {
	names, err := fs.Glob(files, pattern)
	if err != nil {
		return "", "", err
	}
	var content strings.Builder
	for _, name := range names {
		data, err := fs.ReadFile(files, name)
		if err != nil {
			return "", "", err
		}
		if lower := strings.ToLower(string(data)); strings.Contains(lower, "</"+tag) || strings.Contains(lower, "<!--") {
			return "", "", fmt.Errorf("console: %s cannot be inlined: it contains </%s or <!--", name, tag)
		}
		content.WriteString(strings.ReplaceAll(string(data), "\r\n", "\n") + "\n") // a browser hashes the normalized text
	}
	hash := sha256.Sum256([]byte(content.String()))
	return "<" + tag + ">" + content.String() + "</" + tag + ">", "'sha256-" + base64.StdEncoding.EncodeToString(hash[:]) + "'", nil
}

// Export returns the page with a recording embedded, as one file that loads nothing.
func Export(session Session, events []trace.Event) ([]byte, error) {
	// Marshal escapes <, > and &, so no text can end the element.
	recording, err := json.Marshal(map[string]any{"session": session, "events": append([]trace.Event{}, events...)})
	if err != nil {
		return nil, err
	}
	p, err := assemble(pageFiles, recording)
	return []byte(p.html), err
}
