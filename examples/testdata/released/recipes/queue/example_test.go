package queue_test

import (
	"bytes"
	"errors"
	"fmt"
	"log"
	"time"

	"example.com/released/recipes/internal/example"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/recipes/queue"
)

// A worker takes jobs and stores their results. Each job commits exactly once, even with many workers.
func Example() {
	ctx, c, end := example.Cluster()
	defer end()
	jobs, err := queue.New(c, "jobs/")
	if err != nil {
		log.Fatal(err)
	}
	for _, job := range []string{"photo 7", "photo 8"} {
		if err := jobs.Add(ctx, []byte(job)); err != nil {
			log.Fatal(err)
		}
	}
	for range 2 {
		err := jobs.Take(ctx, func(tx *clerk.Txn, job []byte) error {
			return tx.Put("small/"+string(job), []byte("a small one"))
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	small, err := c.Get(ctx, "small/photo 8")
	fmt.Println(string(small), err)
	// Output: a small one <nil>
}

// Do returns a result, such as the item itself.
func ExampleDo() {
	ctx, c, end := example.Cluster()
	defer end()
	jobs, err := queue.New(c, "jobs/")
	if err != nil {
		log.Fatal(err)
	}
	if err := jobs.Add(ctx, []byte("photo 7")); err != nil {
		log.Fatal(err)
	}
	fmt.Println(queue.Do(ctx, jobs, func(_ *clerk.Txn, job []byte) (string, error) { return string(job), nil }))
	// Output: photo 7 <nil>
}

// A job and the data that it refers to are added atomically.
func ExampleQueue_AddIn() {
	ctx, c, end := example.Cluster()
	defer end()
	jobs, err := queue.New(c, "jobs/")
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Update(ctx, func(tx *clerk.Txn) error {
		return errors.Join(tx.Put("photo/7", []byte("a large one")), jobs.AddIn(tx, []byte("photo 7")))
	}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(jobs.Len(ctx))
	// Output: 1 <nil>
}

// A worker with side effects. The address that fails is retried later, and does not block the next one.
func ExampleQueue_Claim() {
	ctx, c, end := example.Cluster()
	defer end()
	mail, err := queue.New(c, "mail/")
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(mail.Add(ctx, []byte("nobody")), mail.Add(ctx, []byte("alice@example.com"))); err != nil {
		log.Fatal(err)
	}
	send := func(address []byte) error {
		if !bytes.Contains(address, []byte("@")) {
			return fmt.Errorf("bad address %q", address)
		}
		fmt.Printf("sent to %s\n", address)
		return nil
	}
	for range 2 {
		job, err := mail.Claim(ctx, queue.ClaimOptions{Timeout: time.Minute, MaxAttempts: 5})
		if err != nil {
			log.Fatal(err)
		}
		if failure := send(job.Item); failure != nil {
			fmt.Println("attempt", job.Attempt, "failed:", failure)
			err = job.Retry(ctx, time.Duration(job.Attempt)*time.Hour, failure)
		} else {
			err = job.Ack(ctx)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// attempt 1 failed: bad address "nobody"
	// sent to alice@example.com
}

// The receipt is written if and only if the job is acknowledged.
func ExampleJob_AckIn() {
	ctx, c, end := example.Cluster()
	defer end()
	mail, err := queue.New(c, "mail/")
	if err != nil {
		log.Fatal(err)
	}
	if err := mail.Add(ctx, []byte("alice@example.com")); err != nil {
		log.Fatal(err)
	}
	job, err := mail.Claim(ctx, queue.ClaimOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(c.Update(ctx, func(tx *clerk.Txn) error {
		return errors.Join(job.AckIn(ctx, tx), tx.Put("receipt/"+string(job.Item), nil))
	}))
	fmt.Println(mail.Len(ctx))
	// Output:
	// <nil>
	// 0 <nil>
}

// After the cause of their failure is fixed, dead items go back into the queue.
func ExampleQueue_Dead() {
	ctx, c, end := example.Cluster()
	defer end()
	mail, err := queue.New(c, "mail/")
	if err != nil {
		log.Fatal(err)
	}
	if err := mail.Add(ctx, []byte("alice@example.com")); err != nil {
		log.Fatal(err)
	}
	job, err := mail.Claim(ctx, queue.ClaimOptions{MaxAttempts: 1})
	if err != nil {
		log.Fatal(err)
	}
	if err := job.Retry(ctx, 0, errors.New("mailbox full")); err != nil {
		log.Fatal(err)
	}
	for dead, err := range mail.Dead(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %s\n", dead.Item, dead.LastError)
		if err := mail.Requeue(ctx, dead.ID); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(mail.Len(ctx))
	// Output:
	// alice@example.com: mailbox full
	// 1 <nil>
}
