// The globals that page.html defines before page.js, for type checks.
declare const d3: any, Plot: any;
declare const charts: Record<string, Chart>;
