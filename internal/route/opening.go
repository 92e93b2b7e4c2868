package route

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/certs"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// probeResult is what is known about a configured coordinator address before the first map.
type probeResult struct {
	text string
	// other: the server at this address is not a coordinator.
	other bool
	// foreign: it is a coordinator of another cluster than the expected one.
	foreign bool
	// refused: the connection was refused immediately, by the server or, for its certificate, by this side.
	refused bool
}

// classify interprets the error of a subscription.
func (r *Router) classify(address string, err error) probeResult {
	message := status.Convert(err).Message()
	switch _, refusal, refused := strings.Cut(message, "Error while dialing: "); {
	case refused:
		return probeResult{text: address + ": " + strings.TrimSuffix(refusal, `"`), refused: true}
	case strings.Contains(message, certs.ErrPeer.Error()): // unlikely to change soon
		_, why, _ := strings.Cut(message, "handshake failed: ")
		return probeResult{text: strings.TrimSuffix(why, `"`), refused: true}
	case status.Code(err) == codes.FailedPrecondition:
		return probeResult{text: address + ": " + message, foreign: true}
	case status.Code(err) == codes.Unimplemented:
		return probeResult{text: address + " is " + r.describeServer(address) + ", no coordinator", other: true}
	default:
		return probeResult{text: address + ": " + message}
	}
}

// describeServer describes a server that lacks the coordinator's service.
func (r *Router) describeServer(address string) string {
	node := r.nodeStatus(address)
	if node == nil {
		return "a server that is no node of a cluster"
	}
	var groups []string
	for _, replica := range node.GetReplicas() {
		groups = append(groups, groupName(replica.GetGroup()))
	}
	return strings.TrimSuffix("a node of "+strings.Join(groups, " and "), " of ")
}

// recordProbe records why an address sent no updates. It returns false if there will never be a first map: only another
// cluster responds, the server denies access, no address is a coordinator, or all have refused connections for
// RefusedTimeout.
func (r *Router) recordProbe(address string, err error) bool {
	if r.current.Load() != nil {
		return true
	}
	found := r.classify(address, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fatal { // the ids of the addresses conflict
		return false
	}
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		r.failure = &Error{Code: pb.Code_CODE_DENIED, Message: address + ": " + status.Convert(err).Message(), Unauthenticated: status.Code(err) == codes.Unauthenticated}
		return r.failOpen()
	default:
	}
	if r.probes == nil {
		r.probes = map[string]probeResult{}
	}
	r.probes[address] = found
	var texts []string
	others, refused, foreign := 0, 0, false
	for _, address := range r.options.Coordinators {
		if found, asked := r.probes[address]; asked {
			texts, foreign = append(texts, found.text), foreign || found.foreign
			if found.other {
				others++
			}
			if found.refused {
				refused++
			}
		}
	}
	r.failure = errors.New(strings.Join(texts, "; "))
	most, patience := len(r.options.Coordinators), r.options.RefusedTimeout
	switch {
	case foreign && len(texts) == most:
		r.failure = fmt.Errorf("%w: %w", ErrWrongCluster, r.failure)
		return r.failOpen()
	case others == most:
		r.failure = fmt.Errorf("%w: %w", ErrNoCoordinator, r.failure)
		return r.failOpen()
	case patience > 0 && refused == most && r.now() >= int64(patience):
		r.failure = fmt.Errorf("%w: %w", ErrNotConnected, r.failure)
		return r.failOpen()
	default:
		return true
	}
}

// failOpen makes Open return the failure. The caller holds the lock.
func (r *Router) failOpen() bool {
	r.fatal = true
	r.once.Do(func() { close(r.opened) })
	return false
}
