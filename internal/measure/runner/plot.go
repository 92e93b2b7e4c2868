package runner

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// The dimensions of a plot, in pixels.
const (
	plotWidth, plotHeight           = 640, 320
	plotLeft, plotRight             = 70, 20
	plotTop, plotBottom             = 50, 45
	plotInnerWidth, plotInnerHeight = plotWidth - plotLeft - plotRight, plotHeight - plotTop - plotBottom
	plotGroupShare                  = 0.8 // the fraction of a group's width that its bars fill
	plotGridLines                   = 5
)

// Bar is one value of a plot. Group is its position on the horizontal axis, and Series selects its colour.
type Bar struct {
	Group, Series string
	Interval
}

// Plot draws a grouped bar chart with error bars, as an SVG file for documents. Groups and series appear in the order of the bars.
func Plot(title string, bars []Bar) string {
	var groups, series []string
	top := 0.0
	for _, bar := range bars {
		top = max(top, bar.High, bar.Median)
		if !slices.Contains(groups, bar.Group) {
			groups = append(groups, bar.Group)
		}
		if !slices.Contains(series, bar.Series) {
			series = append(series, bar.Series)
		}
	}
	c := newCanvas(title, top, series)
	groupWidth := float64(plotInnerWidth) / float64(len(groups))
	width := groupWidth * plotGroupShare / float64(len(series))
	for _, bar := range bars {
		i := slices.Index(series, bar.Series)
		left := plotLeft + groupWidth*(float64(slices.Index(groups, bar.Group))+(1-plotGroupShare)/2) + width*float64(i)
		c.add(`<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`,
			left, c.y(bar.Median), width, c.y(0)-c.y(bar.Median), colour(series, i))
		c.add(`<line x1="%.1f" x2="%.1[1]f" y1="%.1f" y2="%.1f" stroke="#222222"/>`, left+width/2, c.y(bar.Low), c.y(bar.High))
	}
	for i, label := range groups {
		c.text(plotLeft+groupWidth*(float64(i)+0.5), plotHeight-plotBottom+18, "middle", label)
	}
	return c.finish()
}

// canvas is an SVG file with a title, a vertical axis and a legend.
type canvas struct {
	svg strings.Builder
	top float64 // of the vertical axis
}

func newCanvas(title string, highest float64, series []string) *canvas {
	step := gridStep(highest)
	c := &canvas{top: step * max(1, math.Ceil(highest/step))}
	c.begin(plotHeight)
	c.text(plotLeft, 18, "start", title)
	for value := 0.0; value <= c.top+step/2; value += step {
		c.add(`<line x1="%d" x2="%d" y1="%.1f" y2="%.1[3]f" stroke="#dddddd"/>`, plotLeft, plotWidth-plotRight, c.y(value))
		c.text(plotLeft-6, c.y(value)+4, "end", Number(value))
	}
	for i, name := range series {
		left := plotLeft + i*plotInnerWidth/max(4, len(series))
		c.add(`<rect x="%d" y="28" width="10" height="10" fill="%s"/>`, left, colour(series, i))
		c.text(float64(left+15), 37, "start", name)
	}
	return c
}

// begin starts a file with a white background.
func (c *canvas) begin(height int) {
	c.add(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="12">`, plotWidth, height)
	c.add(`<rect width="%d" height="%d" fill="#ffffff"/>`, plotWidth, height)
}

func (c *canvas) y(value float64) float64 { return plotTop + plotInnerHeight*(1-value/c.top) }

func (c *canvas) add(format string, arguments ...any) { fmt.Fprintf(&c.svg, format+"\n", arguments...) }

func (c *canvas) text(x, y float64, anchor, label string) {
	c.add(`<text x="%.1f" y="%.1f" text-anchor="%s" fill="#222222">%s</text>`, x, y, anchor, html.EscapeString(label))
}

func (c *canvas) finish() string { return c.svg.String() + "</svg>\n" }

// colour returns the colour of series i. A series whose name starts with that of a system has the same hue in every
// plot, and is pale if another variant of that system follows. Other series are coloured by position.
func colour(series []string, i int) string {
	full := []string{"#3b6fb6", "#d9822b", "#5a9e4b", "#8a5fb0", "#7f7f7f"}
	pale := []string{"#9db7db", "#ecc195", "#adcfa5", "#c5afd8"}
	hue := hueOf(series[i])
	switch {
	case hue < 0:
		return full[i%len(full)]
	case slices.ContainsFunc(series[i+1:], func(name string) bool { return hueOf(name) == hue }):
		return pale[hue]
	}
	return full[hue]
}

// hueOf returns the index of a system's colour, or -1.
func hueOf(name string) int {
	for system, hue := range map[string]int{"vr": 0, "raft": 1, "hashicorp": 1, "etcd": 2, "register": 3} {
		if strings.HasPrefix(strings.ToLower(name), system) {
			return hue
		}
	}
	return -1
}

// gridStep returns 1, 2 or 5 times a power of ten, such that there are about plotGridLines lines up to top.
func gridStep(top float64) float64 {
	if top <= 0 {
		return 1
	}
	unit := math.Pow(10, math.Floor(math.Log10(top/plotGridLines)))
	for _, times := range []float64{1, 2, 5} {
		if unit*times >= top/plotGridLines {
			return unit * times
		}
	}
	return unit * 10
}
