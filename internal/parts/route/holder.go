package route

// Holder lets a public type share its Router within this module. Embedding it adds no exported name to that type.
type Holder struct{ held *Router }

// Hold returns a Holder of a Router.
func Hold(router *Router) Holder { return Holder{held: router} }

func (h Holder) heldRouter() *Router { return h.held }

// Of returns the Router of a value that embeds a Holder.
func Of(owner interface{ heldRouter() *Router }) *Router { return owner.heldRouter() }
