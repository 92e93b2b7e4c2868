package manage_test

import (
	"context"
	"log"

	"github.com/viewline/viewline/manage"
)

// This example takes a machine out of a cluster.
func ExampleClient_Drain() {
	ctx := context.Background()
	c, err := manage.Dial(ctx, manage.Options{Coordinators: []string{"127.0.0.1:7001"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	const node = "127.0.0.1:7004"
	if _, err := c.Drain(ctx, node, manage.ChangeOptions{}); err != nil {
		log.Fatal(err) // ErrRefused if a replica has nowhere to go
	}
	if _, err := c.Wait(ctx, func(s *manage.Status) bool { return s.Node(node) == nil || s.Node(node).Replicas == 0 }); err != nil {
		log.Fatal(err)
	}
	if _, err := c.Remove(ctx, node, manage.ChangeOptions{}); err != nil {
		log.Fatal(err)
	}
}
