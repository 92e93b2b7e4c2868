package console

import (
	"time"

	"github.com/viewline/viewline/internal/verify/sim/cluster"
)

// Lesson is a guided run of the playground. The script of a step has the lesson's Shards and Replicas, the actions of
// that step and all earlier ones, and the step's Until.
type Lesson struct {
	ID       string `json:"id"`
	Title    string `json:"title"`
	Shards   int    `json:"shards"`
	Replicas int    `json:"replicas"`
	Steps    []Step `json:"steps"`
}

// Step is a part of a Lesson. Its text describes what happens between From and Until, in microseconds of virtual time.
type Step struct {
	Text    string           `json:"text"`
	Actions []cluster.Action `json:"actions"`
	From    int64            `json:"from"`
	Until   int64            `json:"until"`
	// Screen is group or transactions, and Group the group to look at.
	Screen string `json:"screen"`
	Group  uint32 `json:"group"`
}

const (
	groupScreen        = "group"
	transactionsScreen = "transactions"
	// lessonStart is a time at which the cluster has started and is idle.
	lessonStart = 1050 * time.Millisecond
)

// Lessons returns the lessons in teaching order. A test checks each claim of their texts.
func Lessons() []Lesson {
	return []Lesson{
		commitLesson(), noQuorumLesson(), viewChangeLesson(), recoveryLesson(), twoShardsLesson(), deadClerkLesson(),
		writeSkewLesson(), hotKeyLesson(),
	}
}

// newLesson schedules the steps one after the other.
func newLesson(id, title string, shards int, steps ...Step) Lesson {
	now := lessonStart.Microseconds()
	for i := range steps {
		s := &steps[i]
		for j := range s.Actions {
			s.Actions[j].At = now
		}
		s.From, s.Until = now, now+s.Until
		now = s.Until
	}
	return Lesson{ID: id, Title: title, Shards: shards, Replicas: 3, Steps: steps}
}

// step returns a step that performs its actions and then runs for some milliseconds.
func step(screen string, group uint32, millis int64, text string, actions ...cluster.Action) Step {
	return Step{Text: text, Actions: append([]cluster.Action{}, actions...), Until: millis * 1000, Screen: screen, Group: group}
}

func clerkA(command string) cluster.Action {
	return cluster.Action{Do: "command", Clerk: "A", Command: command}
}

func clerkB(command string) cluster.Action {
	return cluster.Action{Do: "command", Clerk: "B", Command: command}
}

// onReplica returns an action on a replica of shard 1.
func onReplica(do string, replica uint32) cluster.Action {
	return cluster.Action{Do: do, Group: 1, Replica: replica}
}

// onMessages returns an action on the messages of one type in shard 1.
func onMessages(do, kind string) cluster.Action { return cluster.Action{Do: do, Group: 1, Type: kind} }

// onRequests returns an action on a clerk's requests to a shard.
func onRequests(do, clerk string, shard uint32) cluster.Action {
	return cluster.Action{Do: do, Clerk: clerk, Group: shard}
}

func commitLesson() Lesson {
	return newLesson("commit", "A commit", 1,
		step(groupScreen, 1, 150, "Clerk A writes the key x. Replica 2, the primary, appends the write to its log and sends PREPARE to both backups. "+
			"The PREPAREs are held, so the entry is not committed and the clerk waits.",
			onMessages("hold", "PREPARE"), clerkA("put x 1")),
		step(groupScreen, 1, 50, "The PREPAREs arrive. Each backup writes the entry to its disk and answers with PREPAREOK. "+
			"Those are held now, so the primary does not know yet that the entry is safe.",
			onMessages("hold", "PREPAREOK"), onMessages("release", "PREPARE")),
		step(groupScreen, 1, 250, "With the first PREPAREOK, two of the three replicas have the entry, which is a quorum. "+
			"The primary commits it and answers the clerk. The backups learn of the commit from the next heartbeat.",
			onMessages("release", "PREPAREOK")),
	)
}

func noQuorumLesson() Lesson {
	return newLesson("no-quorum", "No quorum", 1,
		step(groupScreen, 1, 300, "Replica 3 crashes. The other two are still a quorum, so clerk A's write commits.",
			onReplica("crash", 3), clerkA("put x 1")),
		step(groupScreen, 1, 1500, "Replica 1 crashes too, and clerk A writes again. One replica of three is not a quorum, so nothing commits and the clerk waits. "+
			"The group gives up availability rather than acknowledge a write that it could lose.",
			onReplica("crash", 1), clerkA("put x 2")),
		step(groupScreen, 1, 2000, "Replica 1 restarts with the log on its disk. The two replicas are a quorum again, and start a new view. The waiting write commits, and clerk A reads it back.",
			onReplica("restart", 1), clerkA("get x")),
	)
}

func viewChangeLesson() Lesson {
	return newLesson("view-change", "View change", 1,
		step(groupScreen, 1, 300, "Clerk A's write commits in view 1. The view number determines the primary, which is replica 2.",
			clerkA("put x 1")),
		step(groupScreen, 1, 800, "The primary crashes, and its heartbeats stop. After a timeout, the backups agree on view 2 with STARTVIEWCHANGE, and replica 1 sends its log to replica 3 in DOVIEWCHANGE. "+
			"Replica 3 becomes the primary and announces the view with STARTVIEW.",
			onReplica("crash", 2)),
		step(groupScreen, 1, 600, "Clerk B finds the new primary and reads x. The write has survived, because every quorum includes a replica that has it.",
			clerkB("get x")),
		step(groupScreen, 1, 800, "The old primary restarts and learns of view 2. It fetches the entries that it has missed and continues as a backup.",
			onReplica("restart", 2)),
	)
}

func recoveryLesson() Lesson {
	return newLesson("recovery", "Recovery", 1,
		step(groupScreen, 1, 400, "Clerk A commits two writes. All three replicas have them in their logs.",
			clerkA("put x 1"), clerkA("put x 2")),
		step(groupScreen, 1, 300, "Replica 3 crashes and restarts without its log. It no longer knows what it has acknowledged, so it sends RECOVERY to the others. "+
			"Their responses are held, and it stays in the status recovering.",
			onMessages("hold", "RECOVERYRESPONSE"), onReplica("crash", 3), cluster.Action{Do: "restart", Group: 1, Replica: 3, LoseLog: true}),
		step(groupScreen, 1, 300, "A recovering replica acknowledges nothing. Replicas 1 and 2 are a quorum, so clerk A's next write commits without it.",
			clerkA("put x 3")),
		step(groupScreen, 1, 800, "The responses of both other replicas arrive. Replica 3 fetches the primary's log, and only then returns to the status normal.",
			onMessages("release", "RECOVERYRESPONSE")),
	)
}

func twoShardsLesson() Lesson {
	return newLesson("two-shards", "Two shards", 2,
		step(transactionsScreen, 1, 100, "Clerk A begins a transaction that writes x on shard 1 and y on shard 2. The clerk buffers the writes, so no shard has seen them yet.",
			clerkA("begin"), clerkA("put x 1"), clerkA("put y 1")),
		step(transactionsScreen, 1, 300, "To commit, the clerk asks both shards to prepare the transaction. Shard 1 validates it, replicates it and votes yes. "+
			"The request to shard 2 is held, so the transaction is undecided.",
			onRequests("hold", "A", 2), clerkA("commit")),
		step(transactionsScreen, 2, 400, "Shard 2 prepares it too. A transaction is committed once every participant has prepared it, so the clerk reports the commit at once. "+
			"It then tells both shards to install the writes.",
			onRequests("release", "A", 2)),
		step(transactionsScreen, 2, 400, "Clerk B reads x and y in one transaction. It sees both writes.",
			clerkB("begin"), clerkB("get x"), clerkB("get y"), clerkB("commit")),
	)
}

func deadClerkLesson() Lesson {
	return newLesson("dead-clerk", "A clerk that dies", 2,
		step(transactionsScreen, 1, 300, "Clerk A commits a transaction on two shards. Shard 1 prepares it, but the request to shard 2 is held.",
			onRequests("hold", "A", 2), clerkA("begin"), clerkA("put x 1"), clerkA("put y 1"), clerkA("commit")),
		step(transactionsScreen, 1, 1000, "The clerk is killed. Shard 1 has voted yes and does not know the vote of shard 2, so it can neither commit nor abort by itself.",
			cluster.Action{Do: "kill", Clerk: "A"}),
		step(transactionsScreen, 2, 1500, "After two seconds, shard 1 terminates the transaction: it sends a fence to shard 2. "+
			"Shard 2 has not prepared the transaction, and the fence guarantees that it never will. So shard 1 aborts it."),
		step(transactionsScreen, 1, 500, "Clerk B reads x and y and finds neither. The transaction had no effect, and nobody had to wait for its clerk to return.",
			clerkB("get x"), clerkB("get y")),
	)
}

func writeSkewLesson() Lesson {
	return newLesson("write-skew", "Write skew", 2,
		step(transactionsScreen, 1, 500, "Two doctors, x and y, are on call, and at least one must remain. Clerk A stores both as on.",
			clerkA("put x on"), clerkA("put y on")),
		step(transactionsScreen, 1, 300, "Clerk A reads that x is on, and takes y off. Meanwhile clerk B reads that y is on, and takes x off. "+
			"They write different keys, so snapshot isolation would commit both and leave nobody on call.",
			clerkA("begin"), clerkA("get x"), clerkA("put y off"), clerkB("begin"), clerkB("get y"), clerkB("put x off")),
		step(transactionsScreen, 1, 200, "Clerk A commits first. Shard 1 validates its read of x and prepares it. Its request to shard 2, which has y, is held.",
			onRequests("hold", "A", 2), clerkA("commit")),
		step(transactionsScreen, 2, 300, "Clerk B commits, with a later timestamp. Shard 2 has not seen clerk A's write, so the read of y is valid and the transaction commits.",
			clerkB("commit")),
		step(transactionsScreen, 2, 600, "Clerk A's request arrives. Shard 2 rejects it, because a later transaction has read y. "+
			"With a new timestamp its read of x is stale, so it aborts, and y stays on call.",
			onRequests("release", "A", 2), clerkA("get y")),
	)
}

func hotKeyLesson() Lesson {
	return newLesson("hot-key", "A hot key", 1,
		step(transactionsScreen, 1, 600, "Four writers increment x at once, without wait queues. "+
			"All read the same value, so one commits and the shard rejects the other three. "+
			"Their retries collide again.",
			clerkA("increment x 4 occ")),
		step(transactionsScreen, 1, 400, "Four writers do the same with wait queues, which are the default. "+
			"The shard delays each read until the previous writer has asked to commit. "+
			"Nothing is retried, and the writers finish sooner.",
			clerkA("increment x 4")),
		step(transactionsScreen, 1, 900, "With sixteen writers there is still no retry, but the last one waits for "+
			"fifteen others. A hot key therefore shows as waiting time, not as aborts.",
			clerkA("increment x 16")),
	)
}
