//go:build e2e

package report

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/xml"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// shown opens a page in a browser, and returns the document that its scripts have built, and their error messages.
func shown(t *testing.T, text string, flags ...string) (document, failures string) {
	t.Helper()
	browser := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil && browser == "" {
			browser = path
		}
	}
	if browser == "" {
		t.Skip("no chromium on PATH: nothing can show the page")
	}
	directory := t.TempDir()
	file := filepath.Join(directory, "page.html")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	arguments := []string{
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync",
		"--user-data-dir=" + filepath.Join(directory, "profile"), "--enable-logging=stderr", "--virtual-time-budget=3000", "--dump-dom",
	}
	if os.Geteuid() == 0 { // as root, chromium does not start with its sandbox
		arguments = append(arguments, "--no-sandbox")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	command := exec.CommandContext(ctx, browser, append(append(arguments, flags...), "file://"+file)...)
	command.WaitDelay = time.Second
	var output, errors bytes.Buffer
	command.Stdout, command.Stderr = &output, &errors
	require.NoError(t, command.Run(), errors.String())
	for line := range strings.Lines(errors.String()) {
		if strings.Contains(line, "CONSOLE") {
			failures += line
		}
	}
	return output.String(), failures
}

// TestEveryPlotIsDrawn: a browser draws each plot, with marks in it, in a wide and in a narrow window, and has no complaint.
func TestEveryPlotIsDrawn(t *testing.T) {
	header, runs := whole().sweep(t)
	page, _ := pageOf(t, "whole.html", header, runs)
	header, runs = threeModes(t)
	modes, _ := pageOf(t, "modes.html", header, runs)
	page.Plots = append(page.Plots, modes.Plots[0])
	page.Plots = append(page.Plots, modes.Plots[2:5]...) // aborts, p99 and time
	text := written(t, "all.html", page)
	for _, size := range []string{"1400,900", "390,800"} {
		document, failures := shown(t, text, "--window-size="+size)
		require.Empty(t, failures, size)
		body, _, _ := strings.Cut(document, "<footer>")
		sections := strings.Split(body, "<section ")[1:]
		require.Len(t, sections, len(page.Plots))
		marks := regexp.MustCompile(`<(path|rect|circle|line) `)
		for i, section := range sections {
			require.True(t, strings.Contains(section, "<svg "), "%s at %s", page.Plots[i].ID, size)
			require.Greater(t, len(marks.FindAllString(section, -1)), 5, "%s at %s", page.Plots[i].ID, size)
			require.False(t, strings.Contains(section, "NaN"), "%s at %s: a mark without a place", page.Plots[i].ID, size)
		}
	}
}

// TestSavedPlots: a plot's file is complete without the page: it is XML, has a background, and names its series.
func TestSavedPlots(t *testing.T) {
	header, runs := whole().sweep(t)
	page, text := pageOf(t, "whole.html", header, runs)
	// Put what would be saved into the document.
	text = strings.Replace(text, "</body>", `<ol id="saved"></ol><script>
		URL.createObjectURL = (blob) => {
			const item = document.querySelector("#saved").appendChild(document.createElement("li"));
			blob.text().then((text) => { item.textContent = btoa(unescape(encodeURIComponent(text))); });
			return "#";
		};
		HTMLAnchorElement.prototype.click = () => {};
		setTimeout(() => document.querySelectorAll("[data-save]").forEach((button) => button.click()), 1000);
	</script></body>`, 1)
	document, failures := shown(t, text)
	require.Empty(t, failures)
	_, saved, _ := strings.Cut(document, `<ol id="saved">`)
	items := regexp.MustCompile(`<li>([^<]*)</li>`).FindAllStringSubmatch(saved, -1)
	require.Len(t, items, 2*len(page.Plots))
	for i, plot := range page.Plots {
		svg, err := base64.StdEncoding.DecodeString(items[2*i][1])
		require.NoError(t, err)
		var root struct {
			XMLName xml.Name
			Style   string `xml:"style,attr"`
		}
		require.NoError(t, xml.Unmarshal(svg, &root), plot.ID)
		require.Equal(t, xml.Name{Space: "http://www.w3.org/2000/svg", Local: "svg"}, root.XMLName)
		require.Contains(t, root.Style, "background: rgb(255, 255, 255)")
		if plot.Chart.Kind == "lines" {
			require.Contains(t, string(svg), ">Raft<")
		}
		csv, err := base64.StdEncoding.DecodeString(items[2*i+1][1])
		require.NoError(t, err)
		require.Equal(t, plot.CSV, string(csv))
	}
}
