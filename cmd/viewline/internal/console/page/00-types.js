"use strict";

// The scripts of this directory are concatenated in order of name, and share one scope:
//
//   1x  helpers: virtual DOM, formatting, HTTP
//   2x  the model, which turns events into state and sentences, and never touches the DOM
//   3x  the state of the page, and the actions that change it
//   4x  drawing: functions from a Frame to virtual DOM
//   90  startup, keyboard and the drawing loop
//
// This file has the JSON types of the API. The Go types of the same names document their fields. Times are microseconds.

/**
 * Package trace.
 * @typedef {{txn: string, number: number, timestamp: string}} AttemptID
 * @typedef {{changed: string, status: string, epoch: number, view: number, primary: number, members?: number[], op: number,
 *   commit: number, checkpoint: number, reason?: string}} ReplicaState
 * @typedef {{type: string, sent: boolean, from: number, to: number, view: number, first_op?: number, op?: number,
 *   commit?: number, heartbeat?: boolean, skipped?: number}} Message
 * @typedef {{applied: boolean, op?: number, view?: number, type: string, attempt?: AttemptID, attempts?: AttemptID[],
 *   count?: number, result?: string, reason?: string, threshold?: string}} Entry
 * @typedef {{status: string, reason?: string, keys?: string[], other?: AttemptID}} Verdict
 * @typedef {{key?: string, micros: number, blocked?: boolean}} Wait
 * @typedef {{type: string, caller?: string, micros: number, attempt?: AttemptID, attempts?: AttemptID[], participants?: number[],
 *   claim?: string, timestamp?: string, heartbeat?: boolean, reads?: string[], writes?: string[], error?: string, verdict?: Verdict,
 *   read_count?: number, write_count?: number, ranges?: {from?: string, to?: string}[], wait?: Wait}} TracedRequest
 * @typedef {{type: string, text: string}} Fault
 * @typedef {{kind: string, time: number, node?: string, seq?: number, dropped?: number, sample?: number, group: number,
 *   replica?: number, state?: ReplicaState, message?: Message, entry?: Entry, request?: TracedRequest, fault?: Fault,
 *   id: number, peer?: TraceEvent, call?: string}} TraceEvent The page adds id, peer, which is the other end of a
 *   message, and call, which is the playground's command that sent a request.
 */

/**
 * Package live. The page adds Point.viewChanges and Replica.fault.
 * @typedef {Wait & {shard: number}} ShardWait
 * @typedef {{time: number, commits: number, aborts: number, aborts_by_reason?: Record<string, number>,
 *   latency?: {p50_micros: number, p99_micros: number}, memory_bytes?: number, viewChanges?: number,
 *   longest_wait?: ShardWait, mean_wait_micros?: number, waiting?: number, refused?: number,
 *   health?: string, sentence?: string,
 *   disk?: {bytes: number, cache_hits: number, cache_misses: number, writes_slowed: number}}} Point
 * @typedef {{replica: number, address: string, reachable: boolean, role?: string, status?: string, reason?: string, view: number,
 *   op: number, commit: number, checkpoint: number, lag: number, fault?: string}} Replica
 * @typedef {{group: number, backend?: string, health: string, spare: number, primary: number, replicas: Replica[],
 *   bytes?: number, wanted?: number, note?: string}} Group
 * @typedef {{address: string, reachable: boolean, error?: string, age_seconds: number | null, version?: string,
 *   cpu_cores?: number, resident_bytes?: number, disk_free_bytes?: number, disk_total_bytes?: number,
 *   memory_bytes: number, memory_max_bytes: number, bytes?: number, disk_bytes?: number}} ClusterNode
 * @typedef {{txn: string, id?: string, shard: number, age_seconds: number, keys?: string[], writes?: number,
 *   waits_for?: number[]}} UndecidedTxn
 * @typedef {{address: string, zone: string, health: string, draining: boolean, displaced: boolean, removed: boolean,
 *   held_until?: string, problem?: string}} JoinedNode
 * @typedef {{nodes?: JoinedNode[], steps?: {group: number, goal: string, state: string, detail: string}[], stage?: string,
 *   moves?: {source: number, target: number, slots: number, begun: boolean}[], copied_bytes?: number, failure?: string}} Plan
 * @typedef {{text: string, denied?: boolean}} PanelError
 * @typedef {Point & {health: string, sentence: string, warnings?: string[], nodes: ClusterNode[] | null, groups: Group[] | null,
 *   undecided?: UndecidedTxn[], undecided_count: number,
 *   hot_keys?: {key: string, shard: number, rejections: number, waits: number, mean_wait_micros?: number}[],
 *   plan?: Plan, errors?: {trace?: PanelError, plan?: PanelError, undecided?: PanelError, hot_keys?: PanelError}}} Summary
 * @typedef {{kind: string, summary?: Summary, series?: Point[], dropped?: number, error?: string}} StreamLine
 */

/**
 * Packages console and sim/cluster.
 * @typedef {{nodes: {group: number, replica: number, state: string}[], contention: number}} DemoState
 * @typedef {{source: string, title: string, version: string, problems?: string[], demo?: DemoState}} Session
 * @typedef {{do: string, at?: number, clerk?: string, command?: string, group?: number, replica?: number, from?: number, to?: number,
 *   type?: string, message?: number, lose_log?: boolean}} Action
 * @typedef {{shards: number, replicas: number, actions: Action[], until: number}} Script
 * @typedef {{command: string, state: string, at: number, ended?: number, output?: string, attempt?: AttemptID}} PlayCommand
 * @typedef {{name: string, state: string, in_transaction: boolean, transcript: PlayCommand[]}} PlayClerk
 * @typedef {{id: number, group: number, message: Message, state: string, sent: number, arrives: number}} PlayMessage
 * @typedef {{until: number, events: TraceEvent[], messages: PlayMessage[], faults: (Fault & {undo: Action})[], clerks: PlayClerk[],
 *   check: {ok: boolean, transactions: number, text: string}, problems: string[]}} Playback
 * @typedef {{text: string, actions: Action[], from: number, until: number, screen: string, group: number}} LessonStep
 * @typedef {{id: string, title: string, shards: number, replicas: number, steps: LessonStep[]}} Lesson
 */
