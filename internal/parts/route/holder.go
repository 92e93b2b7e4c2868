package route

import "context"

// Holder lets a public type share its Router within this module. Embedding it adds no exported name to that type.
type Holder struct{ held *Router }

// Hold returns a Holder of a Router.
func Hold(router *Router) Holder { return Holder{held: router} }

func (h Holder) heldRouter() *Router { return h.held }

// Of returns the Router of a value that embeds a Holder.
func Of(owner interface{ heldRouter() *Router }) *Router { return owner.heldRouter() }

type routerKey struct{}

// With returns a context with which clerk.Dial takes over a Router instead of opening one. The simulator uses it to
// give a clerk its own network and clock.
func With(ctx context.Context, router *Router) context.Context {
	return context.WithValue(ctx, routerKey{}, router)
}

// From returns the Router that was passed to With, or nil.
func From(ctx context.Context) *Router {
	router, _ := ctx.Value(routerKey{}).(*Router)
	return router
}
