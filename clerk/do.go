package clerk

import "context"

// Do is Update for a function with a result. It returns the result of the run that committed, or the zero value and an
// error.
func Do[T any](ctx context.Context, c *Clerk, update func(*Txn) (T, error)) (T, error) {
	var result, none T
	err := c.Update(ctx, func(t *Txn) (err error) {
		result, err = update(t)
		return err
	})
	if err != nil {
		return none, err
	}
	return result, nil
}

// DoView is View for a function with a result. It returns the zero value with an error.
func DoView[T any](ctx context.Context, c *Clerk, read func(*Snapshot) (T, error)) (T, error) {
	var result, none T
	err := c.View(ctx, func(s *Snapshot) (err error) {
		result, err = read(s)
		return err
	})
	if err != nil {
		return none, err
	}
	return result, nil
}
