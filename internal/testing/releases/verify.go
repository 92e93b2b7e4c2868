package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// transactionsMin is the length of the shortest history that proves anything.
const transactionsMin = 20

// compareTimeout only ends a hang, so it is far above what a slow machine needs to compare the replicas.
const compareTimeout = 2 * time.Minute

var (
	errShort    = errors.New("too few transactions to prove anything")
	errDiverged = errors.New("replicas of one group have different states")
	errBehind   = errors.New("replicas of one group have not applied the same operations")
	errSum      = errors.New("the counter does not match the number of additions")
	errNoStates = errors.New("a replica has no state hash")
)

// verify checks that the histories together are strictly serializable. It appends a read of all keys, so that a lost
// write is found even if no transaction read it. Then it checks the counter and compares the replicas' states.
func verify(ctx context.Context, nodes, histories []string) error {
	recorder := &recorder{}
	for _, path := range histories {
		before := recorder.count()
		if err := recorder.read(path); err != nil {
			return err
		}
		if recorder.count()-before < transactionsMin {
			return fmt.Errorf("%s: %w", path, errShort)
		}
	}
	if err := readAll(ctx, recorder); err != nil {
		return err
	}
	if err := check.Strict(recorder.History); err != nil {
		return err
	}
	if err := compareSum(ctx, recorder.Added); err != nil {
		return err
	}
	if err := awaitEqualStates(ctx, nodes); err != nil {
		return err
	}
	fmt.Printf("SERIALIZABLE: %d transactions, %d additions; all states are equal\n", recorder.count(), recorder.Added)
	return nil
}

func readAll(ctx context.Context, recorder *recorder) error {
	c, err := dial(ctx, recorder)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	oids := make([]string, keyCount)
	for n := range oids {
		oids[n] = oid(n)
	}
	err = c.View(ctx, func(s *clerk.Snapshot) error {
		_, err := s.GetMulti(ctx, oids...)
		return err
	})
	return errors.Join(err, c.Close())
}

// compareSum checks that each addition was applied exactly once.
func compareSum(ctx context.Context, added int) error {
	c, err := dial(ctx, &recorder{})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	value, err := c.Get(ctx, sum)
	if errors.Is(err, clerk.ErrNotFound) {
		value, err = []byte("0"), nil
	}
	if err == nil && string(value) != strconv.Itoa(added) {
		err = fmt.Errorf("%w: it is %s, but %d were acknowledged", errSum, value, added)
	}
	return errors.Join(err, c.Close())
}

// awaitEqualStates waits until the replicas of each group have applied the same operations, and compares their states.
func awaitEqualStates(ctx context.Context, nodes []string) error {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	for {
		err := compareStates(ctx, nodes)
		if !errors.Is(err, errBehind) || ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// compareStates asks all nodes at once, because even an idle group applies operations from time to time.
func compareStates(ctx context.Context, nodes []string) error {
	states := make([][]*pb.ReplicaStatus, len(nodes))
	errs := make([]error, len(nodes))
	var requests sync.WaitGroup
	for i, address := range nodes {
		requests.Go(func() { states[i], errs[i] = statesOf(ctx, address) })
	}
	requests.Wait()
	first := map[uint32]*pb.ReplicaStatus{} // by group
	for i, address := range nodes {
		if errs[i] != nil {
			return fmt.Errorf("%s: %w", address, errs[i])
		}
		for _, replica := range states[i] {
			group := replica.GetGroup()
			other := first[group]
			switch {
			case len(replica.GetStateHash()) == 0:
				return fmt.Errorf("%s: %w", address, errNoStates)
			case other == nil:
				first[group] = replica
			case other.GetApplied() != replica.GetApplied():
				return fmt.Errorf("%w: group %d: %d and %d", errBehind, group, other.GetApplied(), replica.GetApplied())
			case !bytes.Equal(other.GetStateHash(), replica.GetStateHash()):
				return fmt.Errorf("%w: group %d, replicas %d and %d, after operation %d",
					errDiverged, group, other.GetReplica(), replica.GetReplica(), replica.GetApplied())
			}
		}
	}
	return nil
}

// statesOf returns the status of a node's replicas, with the hashes of their states.
func statesOf(ctx context.Context, address string) (replicas []*pb.ReplicaStatus, err error) {
	security, err := transportCredentials()
	if err != nil {
		return nil, err
	}
	connection, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(security), grpc.WithNoProxy())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, connection.Close()) }()
	status, err := pb.NewAdminServiceClient(connection).NodeStatus(ctx, &pb.NodeStatusRequest{StateHash: true})
	return status.GetReplicas(), err
}

// transportCredentials uses VIEWLINE_IDENTITY, or plaintext if that is not set.
func transportCredentials() (credentials.TransportCredentials, error) {
	identity := os.Getenv("VIEWLINE_IDENTITY")
	if identity == "" {
		return insecure.NewCredentials(), nil
	}
	authorities, err := os.ReadFile(filepath.Join(identity, "ca.crt"))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authorities)
	own, err := tls.LoadX509KeyPair(filepath.Join(identity, "tls.crt"), filepath.Join(identity, "tls.key"))
	return credentials.NewTLS(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}}), err
}
