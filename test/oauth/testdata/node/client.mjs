// client.mjs LIBRARY NODE SECRET ACCESS REFRESH revokes both tokens with the library's defaults. If the library can
// introspect, it prints whether the access token is active, before and afterwards.
import { OAuth2Client } from '@badgateway/oauth2-client'
import * as openid from 'openid-client'
import simple from 'simple-oauth2'

const [library, node, secret, access, refresh] = process.argv.slice(2)
const revocation = node + '/oauth2/revoke'
const introspection = node + '/oauth2/introspect'

const libraries = {
  async 'simple-oauth2'() {
    const client = new simple.AuthorizationCode({
      client: { id: 'web', secret },
      auth: { tokenHost: node, revokePath: '/oauth2/revoke' },
    })
    await client.createToken({ access_token: access, refresh_token: refresh }).revokeAll()
  },

  async 'openid-client'() {
    const server = { issuer: node, revocation_endpoint: revocation, introspection_endpoint: introspection }
    const config = new openid.Configuration(server, 'web', secret)
    console.log((await openid.tokenIntrospection(config, access)).active)
    await openid.tokenRevocation(config, access)
    await openid.tokenRevocation(config, refresh)
    console.log((await openid.tokenIntrospection(config, access)).active)
  },

  async 'oauth2-client'() {
    const client = new OAuth2Client({
      server: node,
      clientId: 'web',
      clientSecret: secret,
      revocationEndpoint: revocation,
      introspectionEndpoint: introspection,
    })
    const token = { accessToken: access, refreshToken: refresh }
    console.log((await client.introspect(token)).active)
    await client.revoke(token)
    await client.revoke(token, 'refresh_token')
    console.log((await client.introspect(token)).active)
  },
}
await libraries[library]()
