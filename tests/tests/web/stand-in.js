// Stands in for providers that cannot run here. Each habit comes from that provider's documentation, and applies with its defaults.

const { generateKeyPairSync, randomUUID, sign } = require("node:crypto");
const { EventEmitter, once } = require("node:events");
const http = require("node:http");
const { text } = require("node:stream/consumers");
const { issuer } = require("./harness.js");

const HABITS = {
  // "Offline access" and "Session and token timeouts" in the Server Administration Guide.
  keycloak: {
    name: "/realms/lab",
    refusal: (account, isOffline) => isOffline && account.lacksOfflineRole && "not_allowed",
    // Four seconds stand for the 30 minutes after which a session idles out.
    refresh: (isOffline) => ({ refresh_expires_in: isOffline ? 0 : 4 }),
    groups: (groups) => ({ groups: groups.map((group) => `/${group}`) }),
  },
  // "OAuth 2.0 provider": a refresh token needs the scope, and works once.
  authentik: { name: "/application/o/gabion/", rotates: true, refresh: (isOffline) => isOffline && {}, groups: (groups) => ({ groups }) },
  // "Scopes and permissions", "ID token claims reference" and "Unexpected error when performing consent".
  entra: {
    name: "/tenant/v2.0",
    forbidsConsent: true,
    refresh: (isOffline) => isOffline && {},
    groups: (groups) => (groups.length > 200 ? { _claim_names: { groups: "src1" }, _claim_sources: { src1: { endpoint: `${issuer}/graph` } } } : { groups }),
  },
};

/** Starts a provider with the habits of `kind`. A test may change `accounts`, which are keyed by subject, and set `failure` and `lifetime`.
 * `intercept` runs when a token has been used, and may replace the reply. */
async function startStandIn(kind, accounts) {
  const [habits, { publicKey, privateKey }] = [HABITS[kind], generateKeyPairSync("rsa", { modulusLength: 2048 })];
  const provider = Object.assign(new EventEmitter(), { issuer: issuer + habits.name, grants: new Map() });
  const remember = (grant, id = randomUUID()) => provider.grants.set(id, grant) && id;
  const encoded = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");

  function tokens(form) {
    if (provider.failure) return provider.failure;
    const id = form.get("code") ?? form.get("refresh_token");
    const { subject, scope, nonce } = provider.grants.get(id) ?? {};
    const [account, isOffline] = [accounts[subject], scope?.split(" ").includes("offline_access")];
    if (form.has("code") || habits.rotates) provider.grants.delete(id);
    const error = account ? habits.refusal?.(account, isOffline) : "invalid_grant";
    if (error) return [400, { error }];
    if (!form.has("code")) provider.emit("refresh", subject);
    const iat = Math.floor(Date.now() / 1000);
    const claims = { iss: provider.issuer, aud: "gabion", sub: subject, iat, exp: iat + 3600, nonce, ...account.claims, ...habits.groups(account.groups) };
    const signed = `${encoded({ alg: "RS256", kid: "1" })}.${encoded(claims)}`;
    const id_token = `${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`;
    const refresh = habits.refresh(isOffline);
    return [200, { token_type: "Bearer", access_token: subject, id_token, ...(refresh && { ...refresh, ...provider.lifetime, refresh_token: remember({ subject, scope }) }) }];
  }

  async function answer(request) {
    const { pathname, searchParams } = new URL(request.url, issuer);
    if (pathname === "/authorize") return [302, {}, `/interaction/${remember(Object.fromEntries(searchParams))}`];
    if (pathname === "/token") return tokens(new URLSearchParams(await text(request)));
    if (pathname === "/keys") return [200, { keys: [{ ...publicKey.export({ format: "jwk" }), kid: "1", use: "sig" }] }];
    if (pathname === "/userinfo") {
      const sub = request.headers.authorization.split(" ")[1];
      return [200, { sub, ...accounts[sub].userInfo }];
    }
    if (pathname.startsWith("/interaction/")) {
      const asked = provider.grants.get(pathname.split("/")[2]);
      const result = asked.prompt === "consent" && habits.forbidsConsent ? { error: "access_denied" } : { code: remember({ ...asked, subject: searchParams.get("user") }) };
      return [302, {}, `${asked.redirect_uri}?${new URLSearchParams({ ...result, state: asked.state })}`];
    }
    return [200, {
      issuer: provider.issuer, authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token`, userinfo_endpoint: `${issuer}/userinfo`,
      jwks_uri: `${issuer}/keys`, response_types_supported: ["code"], subject_types_supported: ["public"], id_token_signing_alg_values_supported: ["RS256"],
      scopes_supported: ["openid", "profile", "email", "offline_access"],
    }];
  }

  const server = http.createServer(async (request, response) => {
    let [status, body, location] = await answer(request);
    if (request.url === "/token") [status, body] = (await provider.intercept?.()) ?? [status, body];
    response.writeHead(status, { "content-type": "application/json", connection: "close", ...(location && { location }) }).end(JSON.stringify(body));
  });
  const { hostname, port } = new URL(issuer);
  await once(server.listen(port, hostname), "listening");
  return Object.assign(provider, { stop: () => server[Symbol.asyncDispose]() });
}

module.exports = { startStandIn };
