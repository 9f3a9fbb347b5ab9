package frameworks

import (
	"net/http"

	"github.com/golang-jwt/jwt/v5"
	echojwt "github.com/labstack/echo-jwt/v4"
	"github.com/labstack/echo/v4"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdhttp"
)

// EchoJWT is a service with labstack/echo-jwt.
func EchoJWT(revoked *client.Client, secret []byte) (http.Handler, error) {
	check := func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) error {
			checked, ok := revokdhttp.Check(c.Response(), c.Request(), revoked, c.Get("user").(*jwt.Token).Raw)
			if !ok {
				return nil // Check has answered
			}
			c.SetRequest(checked)
			return next(c)
		}
	}
	e := echo.New()
	e.Use(echojwt.JWT(secret), check)
	e.Any("/*", echo.WrapHandler(routes()))
	return e, nil
}
