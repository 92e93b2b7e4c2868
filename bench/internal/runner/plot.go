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
		if top = max(top, bar.High, bar.Median); !slices.Contains(groups, bar.Group) {
			groups = append(groups, bar.Group)
		}
		if !slices.Contains(series, bar.Series) {
			series = append(series, bar.Series)
		}
	}
	step := gridStep(top)
	top = step * max(1, math.Ceil(top/step))
	y := func(value float64) float64 { return plotTop + plotInnerHeight*(1-value/top) }
	var svg strings.Builder
	add := func(format string, arguments ...any) { fmt.Fprintf(&svg, format+"\n", arguments...) }
	text := func(x, y float64, anchor, label string) {
		add(`<text x="%.1f" y="%.1f" text-anchor="%s" fill="#222222">%s</text>`, x, y, anchor, html.EscapeString(label))
	}
	add(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="12">`, plotWidth, plotHeight)
	add(`<rect width="%d" height="%d" fill="#ffffff"/>`, plotWidth, plotHeight)
	text(plotLeft, 18, "start", title)
	for value := 0.0; value <= top+step/2; value += step {
		add(`<line x1="%d" x2="%d" y1="%.1f" y2="%.1[3]f" stroke="#dddddd"/>`, plotLeft, plotWidth-plotRight, y(value))
		text(plotLeft-6, y(value)+4, "end", Number(value))
	}
	colour := func(i int) string { return []string{"#3b6fb6", "#d9822b", "#5a9e4b", "#8a5fb0"}[i%4] }
	for i, name := range series {
		left := plotLeft + i*plotInnerWidth/max(4, len(series))
		add(`<rect x="%d" y="28" width="10" height="10" fill="%s"/>`, left, colour(i))
		text(float64(left+15), 37, "start", name)
	}
	groupWidth := float64(plotInnerWidth) / float64(len(groups))
	width := groupWidth * plotGroupShare / float64(len(series))
	for _, bar := range bars {
		i := slices.Index(series, bar.Series)
		left := plotLeft + groupWidth*(float64(slices.Index(groups, bar.Group))+(1-plotGroupShare)/2) + width*float64(i)
		add(`<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`, left, y(bar.Median), width, y(0)-y(bar.Median), colour(i))
		add(`<line x1="%.1f" x2="%.1[1]f" y1="%.1f" y2="%.1f" stroke="#222222"/>`, left+width/2, y(bar.Low), y(bar.High))
	}
	for i, label := range groups {
		text(plotLeft+groupWidth*(float64(i)+0.5), plotHeight-plotBottom+18, "middle", label)
	}
	return svg.String() + "</svg>\n"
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
