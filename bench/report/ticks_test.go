//go:build e2e

package report

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRatioTicksDoNotOverlap measures the labels in a browser, with ratios from about 0.4 to 2.5.
func TestRatioTicksDoNotOverlap(t *testing.T) {
	header, runs := whole().sweep(t)
	for _, run := range runs {
		if run.Cluster.Backend == "vr" {
			run.Result.CommitsPerSecond *= 2
			run.Result.P99 /= 2
		}
	}
	_, text := pageOf(t, "ticks.html", header, runs)
	text = strings.Replace(text, "</body>", `<script>
		const boxes = [...document.querySelectorAll('#ratios [aria-label="x-axis tick label"] text')].map((label) => label.getBoundingClientRect());
		const touch = (a, b) => a !== b && a.left < b.right + 2 && b.left < a.right + 2 && a.top < b.bottom && b.top < a.bottom;
		document.title = boxes.length < 3 ? "too few labels" : boxes.filter((a) => boxes.some((b) => touch(a, b))).length + " overlap";
	</script></body>`, 1)
	for _, size := range []string{"1200,900", "800,900", "390,800"} {
		document, _ := shown(t, text, "--window-size="+size)
		_, title, _ := strings.Cut(document, "<title>")
		title, _, _ = strings.Cut(title, "</title>")
		require.Equal(t, "0 overlap", title, size)
	}
}
