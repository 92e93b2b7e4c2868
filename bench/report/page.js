"use strict";
/**
 * Draws the charts of a report. The global `charts` maps each section's id to its Chart; chart.go defines the fields.
 * @typedef {{panel: number, series: number, x: number, y: number, low: number, high: number}} Row
 * @typedef {{kind: string, x: string, y: string, xLog?: boolean, yLog?: boolean, ticks?: number[], panels: string[], series: string[],
 *   xNames?: string[], yNames?: string[], rows: Row[], events?: {panel: number, x: number, text: string}[],
 *   totals?: Row[], colors?: number[], panelColors?: number[]}} Chart
 * @typedef {{at: object, columns: number, rows: number, label: object[], titles: object[],
 *   options: Record<string, any>}} Layout
 * @typedef {{lines: string[], i: number, x: number, y: number}} LegendKey
 * @typedef {(v: number) => string} Format
 */
(() => {
  // colors.go assigns these to systems. Lines also differ in their dashes and symbols, for colour-blind readers.
  const palettes = {
    light: ["#0072b2", "#d55e00", "#cc79a7", "#7a5fd0", "#009e73", "#b08900", "#a11d33", "#173f4f", "#56b4e9", "#8c6d31", "#7f8c00"],
    dark: ["#56b4e9", "#e69f00", "#e58fbd", "#a08cf0", "#1fbf8f", "#e8d44d", "#f0705f", "#e6edf3", "#a6e3f0", "#c49c6b", "#b5c230"],
  };
  // Stacked bars do not show systems, so they have other colours. Useful work is grey, and contention is not.
  const partColours = ["#3f4750", "#c5cbd2", "#636d78", "#98a1ab", "#f0c929", "#f2a69b", "#b2182b", "#6b4a2b"];
  const reasonColours = ["#b2182b", "#f2a69b", "#f0c929", "#98a1ab", "#6b4a2b", "#636d78"];
  const grey = "#8a929b";
  const dashes = [null, "7 4", "2 3", "10 3 2 3", "4 2", "1 5"];
  const symbols = ["circle", "square", "triangle", "diamond", "star", "cross"];
  const shapes = [d3.symbolCircle, d3.symbolSquare, d3.symbolTriangle, d3.symbolDiamond, d3.symbolStar, d3.symbolCross];
  const fontSize = 12;
  const dark = window.matchMedia("(prefers-color-scheme: dark)");
  const palette = () => (dark.matches ? palettes.dark : palettes.light);
  /** @type {(chart: Chart, row: {panel?: number, series: number}) => string} */
  const colourOf = (chart, { panel = 0, series }) =>
    palette()[(chart.panelColors?.[panel] ?? chart.colors?.[series] ?? series) % palette().length];
  // ink makes a colour readable as text.
  /** @type {(colour: string) => string} */
  const ink = (colour) => (dark.matches ? colour : d3.color(colour).darker(0.4).formatHex());
  const lineHeight = fontSize + 2;
  const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d"));
  ruler.font = `600 ${fontSize}px system-ui, sans-serif`;
  // widthOf measures bold text, which leaves room for the font of another machine that shows a saved plot.
  /** @type {(text: string) => number} */
  const widthOf = (text) => ruler.measureText(text).width;
  /** @type {(texts: string[]) => number} */
  const widestOf = (texts) => Math.max(0, ...texts.map(widthOf));

  // wrap breaks a label into lines of at most a width. It drops nothing, because a saved plot has no other legend.
  /** @type {(text: string, pixels: number) => string[]} */
  function wrap(text, pixels) {
    const words = text.split(/(?<= )/).flatMap((word) => (widthOf(word.trimEnd()) > pixels ? [...word] : [word]));
    const lines = [""];
    for (const word of words) {
      const line = lines[lines.length - 1];
      if (line !== "" && widthOf((line + word).trimEnd()) > pixels) lines.push(word);
      else lines[lines.length - 1] += word;
    }
    return lines.map((line) => line.trim());
  }

  // wrapAll returns labels with line breaks, and the height that the tallest one needs beyond a single line.
  /** @type {(texts: string[], pixels: number) => {texts: string[], extra: number}} */
  function wrapAll(texts, pixels) {
    const all = texts.map((text) => wrap(text, pixels));
    const most = Math.max(1, ...all.map((lines) => lines.length));
    return { texts: all.map((lines) => lines.join("\n")), extra: (most - 1) * lineHeight };
  }
  const comma = d3.format(",");

  // layout puts the panels side by side if they fit, and otherwise in rows.
  /** @type {(chart: Chart, width: number, narrowest: number, height: number, legend?: number) => Layout} */
  function layout(chart, width, narrowest, height, legend = 0) {
    const count = Math.max(1, chart.panels.length);
    let columns = Math.max(1, Math.min(count, Math.floor(width / narrowest)));
    const rows = Math.ceil(count / columns);
    columns = Math.ceil(count / rows);
    const titled = chart.panels.some((name) => name !== "");
    /** @type {Channels<{panel: number}>} */
    const at = { fx: (d) => d.panel % columns, fy: (d) => Math.floor(d.panel / columns) };
    const names = wrapAll(chart.panels, (0.9 * (width - 68)) / columns);
    const top = (titled ? 50 : 30) + legend + names.extra, gap = (titled ? 34 : 20) + names.extra, bottom = 42;
    const label = [Plot.text([{ panel: 0 }], { ...at, text: () => `↑ ${chart.y}${chart.yLog ? " (logarithmic axis)" : ""}`, frameAnchor: "top-left", textAnchor: "start", dx: -48, dy: titled ? -40 - names.extra : -18 })];
    return {
      at, columns, rows, label,
      options: {
        width, height: top + rows * height + (rows - 1) * gap + bottom, marginTop: top, marginBottom: bottom, marginRight: 12,
        style: { fontSize: `${fontSize}px`, overflow: "visible" },
        fx: { axis: null, padding: columns > 1 ? 0.1 : 0 },
        fy: { axis: null, padding: rows > 1 ? gap / (height + gap) : 0 },
      },
      titles: titled
        ? [Plot.text(names.texts.map((text, panel) => ({ text, panel })), {
          ...at, text: "text", frameAnchor: "top-left", lineAnchor: "bottom", dy: -8, fontWeight: 600,
        })]
        : [],
    };
  }

  // keys lays out a legend above the panels, for charts whose series have no labels of their own.
  /** @type {(chart: Chart, width: number) => {all: LegendKey[], height: number}} */
  function keys(chart, width) {
    let x = 0, y = 14, bottom = y;
    const all = chart.series.map((name, i) => {
      const lines = wrap(name, width - keyWidth);
      if (x > 0 && x + keyWidth + widestOf(lines) > width) [x, y] = [0, bottom + 18];
      const at = { lines, i, x, y };
      x += keyWidth + widestOf(lines) + 12;
      bottom = Math.max(bottom, y + (lines.length - 1) * lineHeight);
      return at;
    });
    return { all, height: bottom + 8 };
  }
  const keyWidth = 36; // pixels, of the symbol before a name in the legend

  /**
   * Adds a legend to a plot. If the series are lines, each key also shows the dashes of its line.
   * @type {(svg: SVGElement, legend: {all: LegendKey[]}, colour: (i: number) => string, shape: (i: number) => object,
   *   areLines?: boolean) => SVGElement}
   */
  function withKeys(svg, { all }, colour, shape, areLines = false) {
    const legend = d3.select(svg).append("g").attr("aria-label", "legend");
    for (const { lines, i, x, y } of all) {
      const key = legend.append("g").attr("transform", `translate(${x + keyWidth / 2},${y - 4})`);
      if (areLines) {
        key.append("path").attr("d", "M-15,0H15").attr("stroke", colour(i)).attr("stroke-width", 2)
          .attr("stroke-dasharray", dashes[i] ?? "none");
      }
      key.append("path").attr("d", d3.symbol(shape(i), areLines ? 45 : 90)()).attr("fill", colour(i));
      const text = key.append("text").attr("text-anchor", "start").attr("fill", "currentColor");
      lines.forEach((line, n) => {
        text.append("tspan").attr("x", areLines ? keyWidth / 2 : 12).attr("y", 4 + n * lineHeight).text(() => line);
      });
    }
    return svg;
  }

  // ticksIn returns round numbers on a logarithmic axis.
  /** @type {(range: number[], most: number) => number[] | undefined} */
  function ticksIn([low, high], most) {
    const steps = [[1, 1.1, 1.25, 1.5, 2, 3, 5, 7, 8, 9], [1, 1.5, 2, 3, 5, 7], [1, 2, 5], [1, 3], [1]];
    for (const step of steps) {
      const ticks = d3.range(-6, 9).flatMap((power) => step.map((n) => +(n * 10 ** power).toPrecision(3))).filter((v) => v >= low && v <= high);
      if (ticks.length <= most) return ticks;
    }
    return undefined;
  }

  /**
   * Returns ticks for a logarithmic axis of ratios whose labels do not touch. Rounder numbers take precedence, and 1 comes first.
   * @param {number[]} reach the ends of the axis
   * @param {number} pixels its length
   * @returns {number[]}
   */
  function ratioTicks([low, high], pixels) {
    /** @type {(v: number) => number} */
    const at = (v) => (pixels * Math.log(v / low)) / Math.log(high / low);
    const candidates = [1, 2, 5, 3, 1.5, 7].flatMap((n) => [0, -1, 1, -2, 2, -3, 3].map((power) => +(n * 10 ** power).toPrecision(2)));
    /** @type {number[]} */
    const kept = [];
    for (const tick of [...candidates, 0.8, 1.25, 0.9, 1.1].filter((v) => v >= low && v <= high)) {
      if (kept.every((other) => Math.abs(at(tick) - at(other)) >= widthOf(`${tick}${other}`) / 2 + 10)) kept.push(tick);
    }
    return kept.sort((a, b) => a - b);
  }

  // spaced leaves out ticks whose labels would touch; the first and the last one stay.
  /** @type {(ticks: number[], to: (v: number) => number, pixels: number) => number[]} */
  function spaced(ticks, to, pixels) {
    const [low, high] = d3.extent(ticks);
    /** @type {(v: number) => number} */
    const at = (v) => ((to(v) - to(low)) / (to(high) - to(low))) * pixels;
    /** @type {number[]} */
    const kept = [];
    for (const tick of ticks) {
      const free = kept.length === 0 || at(tick) - at(kept[kept.length - 1]) >= 32;
      if (tick === high || (free && at(high) - at(tick) >= 32)) kept.push(tick);
    }
    return kept;
  }

  // apart shifts the labels of a panel vertically until none overlap.
  /** @type {(options: Channels<Row>) => Channels<Row>} */
  function apart(options) {
    return Plot.initializer(options, (data, facets, { x: { value: X }, y: { value: Y } }, { x, y }, { height, marginBottom }) => {
      const px = Float64Array.from(X, (v) => x(v) + (x.bandwidth ? x.bandwidth() : 0));
      const py = Float64Array.from(Y, (v) => y(v));
      const line = lineHeight;
      for (const facet of facets) {
        const order = Array.from(facet).sort((a, b) => py[a] - py[b]);
        for (let i = 1; i < order.length; i++) py[order[i]] = Math.max(py[order[i]], py[order[i - 1]] + line);
        let lowest = height - marginBottom - line / 2;
        for (const i of order.reverse()) {
          py[i] = Math.min(py[i], lowest);
          lowest = py[i] - line;
        }
      }
      return { data, facets, channels: { x: { value: px }, y: { value: py } } };
    });
  }

  // ends writes the name of each series where its line ends.
  /** @type {(chart: Chart, rows: Row[], at: object) => object[]} */
  function ends(chart, rows, at) {
    const last = d3.rollups(rows, (some) => d3.greatest(some, (d) => d.x), (d) => d.panel, (d) => d.series).flatMap(([, s]) => s.map(([, row]) => row));
    return [Plot.text(last, apart({ ...at, x: "x", y: "y", text: (d) => chart.series[d.series], fill: (d) => ink(colourOf(chart, d)), textAnchor: "start", dx: 8, fontWeight: 600, stroke: "var(--plot-background)", strokeWidth: 4 }))];
  }
  const nameMax = 150; // pixels, of a series' name at the end of its line; longer ones go into a legend

  // scaled returns an axis whose marks have places in the unit of `to`. Plot's own logarithmic axis hides some of the labels.
  /**
   * @type {(log: boolean | undefined, format: Format) =>
   *   {to: (v: number) => number, options: (ticks?: number[] | number) => object}}
   */
  function scaled(log, format) {
    /** @type {(v: number) => number} */
    const to = log ? Math.log10 : (v) => v;
    /** @type {Format} */
    const tickFormat = (v) => format(log ? +(10 ** v).toPrecision(9) : v);
    return { to, options: (ticks) => ({ ticks: Array.isArray(ticks) ? ticks.map(to) : ticks, tickFormat }) };
  }

  /** @type {(chart: Chart, width: number, options: {ticks: number[], format?: Format, dots?: boolean}) => SVGElement} */
  function lines(chart, width, { ticks, format = comma, dots = true }) {
    const hasLegend = chart.series.length > 1 && widestOf(chart.series) > nameMax;
    const hasEnds = chart.series.length > 1 && !hasLegend;
    const names = hasLegend ? keys(chart, width) : { all: [], height: 0 };
    const margin = hasEnds ? 14 + widestOf(chart.series) : 18;
    const { at, options, titles, label, columns } = layout(chart, width, 300, 230, names.height);
    const x = scaled(chart.xLog, format), y = scaled(chart.yLog, comma);
    const reach = [d3.min(chart.rows, (d) => d.low || d.y || undefined) / 1.2, 1.2 * d3.max(chart.rows, (d) => d.high)];
    /** @type {(v: number) => number} */
    const up = (v) => y.to(chart.yLog ? Math.max(v, reach[0]) : v);
    const all = chart.rows.map((d) => ({ ...d, x: x.to(d.x), y: up(d.y), low: up(d.low), high: up(d.high) }));
    const [first, last] = d3.extent(chart.rows, (d) => d.x);
    const marks = chart.series.flatMap((_, i) => {
      const rows = all.filter((d) => d.series === i).sort((a, b) => a.x - b.x);
      const stroke = (/** @type {Row} */ d) => colourOf(chart, d);
      return [
        Plot.areaY(rows, { ...at, x: "x", y1: "low", y2: "high", z: "series", fill: stroke, fillOpacity: 0.15 }),
        ...(dots ? [Plot.ruleX(rows, { ...at, x: "x", y1: "low", y2: "high", stroke, marker: "tick" })] : []),
        Plot.lineY(rows, { ...at, x: "x", y: "y", z: "series", stroke, strokeWidth: 2, strokeDasharray: dashes[i] }),
        ...(dots ? [Plot.dot(rows, { ...at, x: "x", y: "y", fill: stroke, symbol: symbols[i], r: 3.5 })] : []),
      ];
    });
    const shown = spaced(ticks.filter((v) => v >= first && v <= last), x.to, (width - 56) / columns - margin - 20);
    const svg = Plot.plot({
      ...options, marginLeft: 56,
      x: { label: chart.x, insetRight: margin, insetLeft: 6, labelAnchor: "center", ...x.options(shown) },
      y: { label: null, grid: true, ...(chart.yLog ? { domain: reach.map(y.to) } : { zero: true, nice: true }), ...y.options(chart.yLog ? ticksIn(reach, 7) : 5) },
      marks: [
        Plot.ruleY(chart.yLog ? [] : [0]), ...marks, ...(hasEnds ? ends(chart, all, at) : []), ...titles, ...label,
      ],
    });
    return withKeys(svg, names, (i) => colourOf(chart, { series: i }), (i) => shapes[i], true);
  }

  // withRoomBelow enlarges the bottom margin of a layout, for labels of several lines.
  /** @type {(options: Record<string, any>, pixels: number) => Record<string, any>} */
  const withRoomBelow = (options, pixels) =>
    ({ ...options, height: options.height + pixels, marginBottom: options.marginBottom + pixels });

  // stacks draws stacked bars, and their totals if the chart has them.
  /** @type {(chart: Required<Chart>, width: number, colours: string[]) => SVGElement} */
  function stacks(chart, width, colours) {
    const names = keys(chart, width);
    const widest = Math.max(480, 160 * chart.xNames.length * chart.panels.length);
    const { at, options, titles, label, columns } = layout(chart, width, 300, 200, names.height);
    const ticks = wrapAll(chart.xNames, (0.8 * (Math.min(width, widest) - 68)) / columns / chart.xNames.length);
    const colour = (/** @type {number} */ i) => colours[i % colours.length];
    const place = { ...at, x: "x", y: "y" }, totals = chart.totals ?? [];
    const svg = Plot.plot({
      ...withRoomBelow(options, ticks.extra), marginLeft: 56,
      marginRight: Math.max(options.marginRight, width - widest),
      x: {
        type: "band", domain: d3.range(chart.xNames.length), tickFormat: (i) => ticks.texts[i],
        label: chart.x, labelAnchor: "center", padding: 0.25,
      },
      y: { label: null, grid: true, ticks: 5, insetTop: 16 },
      marks: [
        Plot.barY(chart.rows.filter((d) => d.y > 0), { ...place, order: "series", fill: (d) => colour(d.series) }),
        Plot.tickY(totals, { ...place, strokeWidth: 1.5, inset: -3 }),
        Plot.ruleX(totals, { ...at, x: "x", y1: "low", y2: "high", marker: "tick" }),
        Plot.text(totals, {
          ...place, y: "high", text: (d) => comma(+(d.y < 1 ? d.y.toFixed(3) : d.y.toPrecision(3))), dy: -9,
        }),
        Plot.ruleY([0]), ...titles, ...label,
      ],
    });
    return withKeys(svg, names, colour, () => d3.symbolSquare);
  }

  /** @type {Record<string, (chart: Required<Chart>, width: number) => SVGElement>} */
  const kinds = {
    lines: (chart, width) => lines(chart, width, { ticks: chart.ticks }),
    series: (chart, width) => lines(chart, width, { dots: false, ticks: d3.ticks(0, d3.max(chart.rows, (d) => d.x), 5) }),
    latency: (chart, width) => lines(chart, width, {
      dots: false, ticks: [2, 10, 100, 1000, 10000], format: (v) => `${+(100 * (1 - 1 / v)).toFixed(2)} %`,
    }),

    time(chart, width) {
      const { at, options, titles, label } = layout(chart, width, 420, 170);
      const events = d3.groups(chart.events ?? [], (d) => d.panel).flatMap(([, some]) => some.map((d, i) => ({ ...d, dy: 2 + 14 * (i % 3) })));
      const top = d3.max(chart.rows, (d) => d.y);
      return Plot.plot({
        ...options, marginLeft: 56,
        x: { label: chart.x, labelAnchor: "center" },
        y: { label: null, domain: [0, events.length > 0 ? 1.35 * top : 1.05 * top], grid: true, tickFormat: comma, ticks: 4 },
        marks: [
          Plot.ruleY([0]),
          Plot.areaY(chart.rows, { ...at, x: "x", y: "y", z: "panel", fill: (d) => colourOf(chart, d), fillOpacity: 0.25, curve: "step" }),
          Plot.lineY(chart.rows, { ...at, x: "x", y: "y", z: "panel", stroke: (d) => colourOf(chart, d), curve: "step" }),
          Plot.ruleX(events, { ...at, x: "x", stroke: "currentColor", strokeWidth: 1.5, strokeDasharray: "4 3" }),
          ...d3.groups(events, (d) => d.dy).map(([dy, some]) => Plot.text(some, {
            ...at, x: "x", text: "text", frameAnchor: "top", lineAnchor: "top", textAnchor: "start", dx: 4, dy, fill: "currentColor", stroke: "var(--plot-background)", strokeWidth: 4,
          })),
          ...titles, ...label,
        ],
      });
    },

    bars: (chart, width) => stacks(chart, width, reasonColours),
    parts: (chart, width) => stacks(chart, width, partColours),

    modes(chart, width) {
      const left = Math.min(0.4 * width, 16 + widestOf(chart.series));
      const names = wrapAll(chart.series, left - 12);
      const height = (26 + names.extra) * chart.series.length;
      const { at, options, titles } = layout(chart, width - left + 56, 260, height);
      const place = { ...at, y: "series" };
      const text = (/** @type {Row} */ d) => comma(d.y < 100 ? +d.y.toPrecision(3) : Math.round(d.y));
      return Plot.plot({
        ...options, width, marginLeft: left,
        x: { label: chart.x, labelAnchor: "center", grid: true, ticks: 3, tickFormat: comma, insetRight: 48 },
        y: { type: "band", domain: d3.range(chart.series.length), tickFormat: (i) => names.texts[i], label: null },
        marks: [
          Plot.barX(chart.rows, { ...place, x: "y", fill: (d) => colourOf(chart, d), fillOpacity: 0.7 }),
          Plot.ruleY(chart.rows, { ...place, x1: "low", x2: "high", marker: "tick" }),
          Plot.text(chart.rows, { ...place, x: "high", text, textAnchor: "start", dx: 6 }),
          ...titles,
        ],
      });
    },

    heat(chart, width) {
      const { at, options, titles, label } = layout(chart, width, 330, 34 * chart.yNames.length);
      const color = { type: "log", scheme: "viridis", domain: d3.extent(chart.rows, (d) => d.y) };
      const scale = Plot.scale({ color });
      return Plot.plot({
        ...options, marginLeft: 56, color,
        x: { type: "band", domain: d3.range(chart.xNames.length), tickFormat: (i) => chart.xNames[i], label: chart.x, labelAnchor: "center", padding: 0.03 },
        y: { type: "band", domain: d3.range(chart.yNames.length).reverse(), tickFormat: (i) => chart.yNames[i], label: null, padding: 0.03 },
        marks: [
          Plot.cell(chart.rows, { ...at, x: "x", y: "series", fill: "y" }),
          Plot.text(chart.rows, { ...at, x: "x", y: "series", text: (d) => comma(Math.round(d.y)), fill: (d) => (d3.lab(scale.apply(d.y)).l > 55 ? "black" : "white") }),
          ...titles, ...label,
        ],
      });
    },

    ratios(chart, width) {
      const left = Math.min(0.4 * width, 16 + widestOf(chart.yNames));
      const settings = wrapAll(chart.yNames, left - 12), axisName = wrapAll([chart.x], width - left - 12);
      const names = keys(chart, width), height = (18 + settings.extra) * chart.yNames.length + 10;
      const narrowest = (width - left) / 3 < 180 ? width : 180;
      const { at, options, titles, columns } = layout(chart, width - left + 56, narrowest, height, names.height);
      // The first two series are the compared systems, and the others are the verdicts without a winner.
      const colour = (/** @type {number} */ i) => (i < 2 ? colourOf(chart, { series: i }) : grey);
      const fill = (/** @type {Row} */ d) => colour(d.series);
      const x = scaled(true, (v) => `${v}`);
      // The interval of two or three rounds can span powers of ten, and would squeeze all others.
      const [least, most] = d3.extent(chart.rows, (d) => d.y);
      const reach = [
        Math.min(0.85, Math.max(least / 3, d3.min(chart.rows, (d) => d.low) / 1.03)),
        Math.max(1 / 0.85, Math.min(3 * most, 1.03 * d3.max(chart.rows, (d) => d.high))),
      ];
      const rows = chart.rows.map((d) => ({
        ...d, y: x.to(d.y), low: x.to(Math.max(d.low, reach[0])), high: x.to(Math.min(d.high, reach[1])),
      }));
      const ticks = ratioTicks(reach, (0.9 * (width - left - 12)) / columns);
      const svg = Plot.plot({
        ...withRoomBelow(options, axisName.extra), width, marginLeft: left,
        x: {
          domain: reach.map(x.to), label: axisName.texts[0], labelAnchor: "center", labelArrow: "none", grid: true,
          ...x.options(ticks),
        },
        y: {
          type: "point", domain: d3.range(chart.yNames.length), tickFormat: (i) => settings.texts[i], label: null,
          tickSize: 0,
        },
        marks: [
          Plot.ruleX([x.to(1)]),
          Plot.ruleY(rows, { ...at, x1: "low", x2: "high", y: "x", stroke: fill, strokeWidth: 2 }),
          Plot.dot(rows, { ...at, x: "y", y: "x", fill, symbol: { value: (d) => symbols[d.series] }, r: 4.5 }),
          ...titles,
        ],
      });
      return withKeys(svg, names, colour, (i) => shapes[i]);
    },
  };

  // find returns an element that every section has.
  /** @type {(section: HTMLElement, selector: string) => Element} */
  const find = (section, selector) => /** @type {Element} */ (section.querySelector(selector));

  /** @type {(section: HTMLElement) => void} */
  function draw(section) {
    const holder = find(section, ".chart");
    const chart = /** @type {Required<Chart>} */ (charts[section.id]); // it has the fields that its kind needs
    holder.replaceChildren(kinds[chart.kind](chart, holder.clientWidth));
  }

  // save downloads a file.
  /** @type {(name: string, type: string, text: string) => void} */
  function save(name, type, text) {
    const link = document.createElement("a");
    link.href = URL.createObjectURL(new Blob([text], { type }));
    link.download = name;
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 1000);
  }

  // svgOf returns the plot as a standalone SVG file, with the colours that it has on the page.
  /** @type {(section: HTMLElement) => string} */
  function svgOf(section) {
    const copy = /** @type {SVGElement} */ (find(section, ".chart svg").cloneNode(true));
    const style = getComputedStyle(document.body);
    copy.style.color = style.color;
    copy.style.background = style.backgroundColor;
    copy.style.setProperty("--plot-background", style.backgroundColor);
    return new XMLSerializer().serializeToString(copy);
  }

  for (const section of document.querySelectorAll("section")) {
    draw(section);
    let width = find(section, ".chart").clientWidth;
    new ResizeObserver(([entry]) => {
      if (Math.round(entry.contentRect.width) === width) return;
      width = Math.round(entry.contentRect.width);
      requestAnimationFrame(() => draw(section));
    }).observe(find(section, ".chart"));
    dark.addEventListener("change", () => draw(section));
    find(section, "[data-save=svg]").addEventListener("click", () => save(`${section.id}.svg`, "image/svg+xml", svgOf(section)));
    find(section, "[data-save=csv]").addEventListener("click", () => save(`${section.id}.csv`, "text/csv", find(section, "pre").textContent));
  }
})();
