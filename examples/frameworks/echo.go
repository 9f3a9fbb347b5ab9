package frameworks

import (
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
)

// Echo is an echo service in which revokd verifies the tokens.
func Echo(revoked *client.Client, secret []byte) (http.Handler, error) {
	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret})
	if err != nil {
		return nil, err
	}
	e := echo.New()
	e.Use(echo.WrapMiddleware(protect))
	e.Any("/*", echo.WrapHandler(routes()))
	return e, nil
}
