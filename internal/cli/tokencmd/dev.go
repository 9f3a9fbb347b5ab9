package tokencmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

func devCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Make tokens for trials",
		Args:  cmdutil.NoArguments,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(tokenCommand(c))
	return cmd
}

const needsSecretAdvice = "A trial token needs the HMAC secret of the nodes. " +
	"If they have a public key or an issuer instead, log in at your application and use that token"

func tokenCommand(c *cmdutil.Env) *cobra.Command {
	var sub, sid, secretFile string
	var claims []string
	var ttl cmdutil.DurationFlag
	iat := cmdutil.TimeFlag{Now: time.Now, Seconds: true}
	alg := cmdutil.ChoiceFlag{Allowed: []string{"eddsa", "es256", "rs256", "hs256"}}
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Make a token of the node's dev issuer, or one like your application's",
		Long: `Make a signed token and print nothing else. A node that was started with --dev signs it. With
--jwt-secret-file this command signs it itself, like your application.`,
		Example: `  T=$(revokd dev token --sub alice)
  T=$(revokd dev token --sub alice --sid s1 --ttl 15m --claim tenant_id=acme --claim token_version:=6)
  T=$(revokd dev token --jwt-secret-file secret.txt --sub 1)`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.Protect(c.Stdout)
			extra, err := parseClaims(claims)
			if err != nil {
				return err
			}

			// With a secret, sign the token here.
			if secretFile != "" {
				secret, err := c.ReadInput("jwt-secret-file", "@"+secretFile)
				if errors.Is(err, fs.ErrNotExist) {
					return fmt.Errorf("%w. %s", err, needsSecretAdvice)
				}
				if err != nil {
					return err
				}
				p := devissuer.Params{Sub: sub, Sid: sid, TTL: ttl.Value, IssuedAt: iat.At, Alg: algorithms[alg.Value], Claims: extra.AsMap()}
				signed, err := devissuer.MintWith([]byte(secret), p, time.Now())
				if field, ok := errors.AsType[*revocation.FieldError](err); ok && field.Field == "secret" {
					return fmt.Errorf("%w. %s", err, needsSecretAdvice)
				}
				if err != nil {
					return err
				}
				return c.Print(&revokdv1.MintTokenResponse{Token: signed}, func(w io.Writer) { fmt.Fprintln(w, signed) })
			}

			// Otherwise ask the node's development issuer.
			client, base, err := c.HTTPClient()
			if err != nil {
				return err
			}
			req := &revokdv1.MintTokenRequest{Sub: sub, Sid: sid, Iat: iat.Proto(), Alg: algorithms[alg.Value], Claims: extra}
			if ttl.Given {
				req.Ttl = durationpb.New(ttl.Value)
			}
			dev := revokdv1connect.NewDevServiceClient(client, base, connect.WithReadMaxBytes(cmdutil.MaxResponse))
			res, err := cmdutil.Call(cmd.Context(), c, dev.MintToken, req)
			if errors.Is(err, cmdutil.ErrNoMethod) {
				return fmt.Errorf("%s mints no tokens: only a node that was started with --dev does. "+
					"If the node has an HMAC secret, pass the same --jwt-secret-file to this command", base)
			}
			if err != nil {
				return err
			}
			return c.Print(res, func(w io.Writer) { fmt.Fprintln(w, res.GetToken()) })
		},
	}

	cmdutil.FileVar(cmd.Flags(), &secretFile, "jwt-secret-file", "", "sign with the secret in this file, without a node")
	cmd.Flags().StringVar(&sub, "sub", "", "subject")
	cmd.Flags().StringVar(&sid, "sid", "", "session")
	cmd.Flags().StringArrayVar(&claims, "claim", nil, "another claim: name=string, or name:=JSON for other types, such as token_version:=7; may be repeated")
	cmd.Flags().Var(&iat, "iat", "time of issue: RFC 3339, Unix seconds as in tokens, Unix milliseconds, or relative to now such as -1h (default now)")
	cmd.Flags().Var(&ttl, "ttl", "lifetime (default 1h)")
	cmdutil.ChoiceVar(cmd, &alg, "alg", "signature algorithm (default EdDSA)")
	c.AddClientFlags(cmd)
	return cmd
}

// algorithms maps the values of --alg to the names in RFC 7518 and RFC 8037.
var algorithms = map[string]string{"": "", "eddsa": "EdDSA", "es256": "ES256", "rs256": "RS256", "hs256": "HS256"}

// parseClaims reads name=text and name:=JSON.
func parseClaims(list []string) (*structpb.Struct, error) {
	if len(list) == 0 {
		return nil, nil
	}

	out := &structpb.Struct{Fields: map[string]*structpb.Value{}}
	for _, s := range list {
		name, text, ok := strings.Cut(s, "=")
		name, isJSON := strings.CutSuffix(name, ":")
		if !ok || name == "" {
			return nil, cmdutil.Usagef("--claim: malformed: want name=string or name:=JSON")
		}
		if _, twice := out.Fields[name]; twice {
			return nil, cmdutil.Usagef("--claim: %s is named twice", name)
		}
		if !isJSON {
			out.Fields[name] = structpb.NewStringValue(text)
			continue
		}

		var v structpb.Value
		if err := json.Unmarshal([]byte(text), &v); err != nil {
			return nil, cmdutil.Usagef("--claim: %s: malformed: want JSON after :=", name)
		}
		if n, err := strconv.ParseInt(text, 10, 64); err == nil && int64(v.GetNumberValue()) != n {
			return nil, cmdutil.Usagef("--claim: %s: out of range: integers up to 2^53", name)
		}
		out.Fields[name] = &v
	}
	return out, nil
}
