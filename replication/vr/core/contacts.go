package core

import "slices"

// oldContactTimeouts is for how many times ViewChangeTicksMax the members of the previous epoch remain contacts, after
// one of them last sent a message about the new epoch.
const oldContactTimeouts = 4

// Contacts returns the replicas to which this one may have to open a connection: the members of its epoch, the members
// of a later epoch that it has heard of, and for a while the members of the previous epoch, which may be waiting for
// EPOCHSTARTED. An address is empty if no membership has one. Ready.Contacts reports changes.
func (r *Replica) Contacts() []Member {
	contacts := slices.Clone(r.membership.Members)
	add := func(members ...Member) {
		for _, m := range members {
			if !slices.ContainsFunc(contacts, func(known Member) bool { return known.ID == m.ID }) {
				contacts = append(contacts, m)
			}
		}
	}
	if r.newerEpoch.Epoch > r.membership.Epoch {
		contacts = slices.Clone(r.newerEpoch.Members) // the newer epoch's addresses take precedence
		add(r.membership.Members...)
		for _, id := range r.newerEpoch.Previous {
			add(Member{ID: id})
		}
	}
	if r.oldContactTicks > 0 {
		for _, id := range r.membership.Previous {
			add(Member{ID: id})
		}
	}
	return slices.DeleteFunc(contacts, func(m Member) bool { return m.ID == r.config.Self })
}

// retainOldContacts keeps the members of the previous epoch as contacts for a while.
func (r *Replica) retainOldContacts() {
	r.contactsChanged = r.contactsChanged || r.oldContactTicks == 0
	r.oldContactTicks = oldContactTimeouts * r.config.ViewChangeTicksMax
}

func (r *Replica) tickContacts() {
	if r.oldContactTicks > 0 {
		r.oldContactTicks--
		r.contactsChanged = r.contactsChanged || r.oldContactTicks == 0
	}
}
