package client

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
)

// id is any type of string or integer.
type id interface {
	~string | ~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64
}

// User names a user by an id of any string or integer type, as in LogoutUser(ctx, User(42)). The id matches tokens that
// have it as a JSON number, and those that have it as a string.
func User[T id](user T) Who { return Who{User: ID(user)} }

// ID converts an id of any string or integer type for a field of [Who]. It ignores a String method, as encoding/json
// does when it writes the id into a token.
func ID[T id](value T) string {
	plain, _ := scalar(value) // every id is a scalar
	return fmt.Sprint(plain)
}

// scalar converts a value of a [Match] to a string, an int64 or a bool.
func scalar(value any) (any, error) {
	switch v := reflect.ValueOf(value); {
	case v.Kind() == reflect.String:
		return v.String(), nil
	case v.Kind() == reflect.Bool:
		return v.Bool(), nil
	case v.CanInt():
		return v.Int(), nil
	case v.CanUint() && v.Uint() <= math.MaxInt64:
		return int64(v.Uint()), nil
	case v.CanUint(): // checks compare a larger number by its digits
		return strconv.FormatUint(v.Uint(), 10), nil
	}
	return nil, fmt.Errorf("%w: the value of a claim is a %T, must be a string, an integer or a bool", ErrConfig, value)
}
