// The globals that page.html defines before page.js, for type checks. The libraries are declared only as far as needed
// to type the callbacks that page.js passes to them.
declare const charts: Record<string, Chart>;

type Accessor<T, R = unknown> = (datum: T) => R;
type Channels<T> = { [name: string]: Accessor<T> | Channels<T> | string | number | null };
type Axis = { tickFormat?: Format; [name: string]: unknown };

interface D3Selection<T> {
  append(name: string): this;
  selectAll(name: string): this;
  join(name: string): this;
  data<U>(data: U[]): D3Selection<U>;
  attr(name: string, value: Accessor<T> | string | number): this;
  text(value: Accessor<T>): this;
}

declare const d3: {
  [name: string]: any;
  select(node: Element): D3Selection<unknown>;
  range(start: number, stop?: number): number[];
  min<T>(data: T[], value: Accessor<T>): number;
  max<T>(data: T[], value: Accessor<T>): number;
  extent<T>(data: T[], value?: Accessor<T>): number[];
  greatest<T>(data: T[], value: Accessor<T>): T;
  groups<T, K>(data: T[], key: Accessor<T, K>): [K, T[]][];
  rollups<T, R>(data: T[], reduce: Accessor<T[], R>, ...keys: Accessor<T>[]): [unknown, [unknown, R][]][];
};

declare const Plot: Record<
  "areaY" | "barX" | "barY" | "cell" | "dot" | "lineY" | "ruleX" | "ruleY" | "text" | "tickY",
  <T>(data: T[], options?: Channels<T>) => object
> & {
  plot(options: { x: Axis; y: Axis; [name: string]: unknown }): SVGElement;
  scale(options: object): { apply(value: number): string };
  initializer<O>(options: O, run: (data: unknown, facets: number[][], ...context: any[]) => object): O;
};
