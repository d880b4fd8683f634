// What must not sign anybody in, and what must end a session or a link.

const assert = require("node:assert/strict");
const { gabion, main, origin, put, signIn, startConsole, startWithProvider } = require("./harness.js");

async function withoutProvider() {
  const console = await startConsole();
  assert.equal((await fetch(`${origin}/files/`)).status, 401);
  const welcome = await fetch(console.line, { redirect: "manual" });
  const cookie = welcome.headers.getSetCookie()[0].split(";")[0];
  assert.equal(await (await fetch(`${origin}/download/lab/a`, { headers: { cookie } })).text(), "content");
  assert.equal((await fetch(console.line, { redirect: "manual" })).status, 401);
  await console.kill();
  return cookie;
}

main(async () => {
  await put("/lab/a", "content");
  const grant = () => gabion("admin", "key", "grant", "web/group:lab", "/lab", "--write", "--apply");
  await grant();
  // The refusal comes before the console accepts a connection.
  const exposed = gabion("serve", "web", "--listen", "0.0.0.0:0", "--url", origin, "--issuer", origin);
  await assert.rejects(exposed, /--allow-http/);
  const keyCookie = await withoutProvider();

  const people = { ann: ["lab"], bob: ["lab"], eve: ["guests"], root: ["lab"], "group:lab": [] };
  const jose = require(require.resolve("jose", { paths: [require.resolve("oidc-provider")] }));
  const { DEV_KEYSTORE } = require("oidc-provider/lib/consts/index.js");
  const keys = { right: await jose.importJWK(DEV_KEYSTORE.keys[0], "RS256"), wrong: (await jose.generateKeyPair("RS256")).privateKey };
  let forgery;
  const spoil = async (tokens) => {
    if (!forgery) return;
    const claims = { ...jose.decodeJwt(tokens.id_token), ...forgery.claims };
    tokens.id_token = await new jose.SignJWT(claims).setProtectedHeader(jose.decodeProtectedHeader(tokens.id_token)).sign(keys[forgery.key ?? "right"]);
  };
  // With this option, every request asks the provider again.
  await startWithProvider(people, { options: ["--recheck", "0s"], spoil });
  assert.equal((await fetch(`${origin}/download/lab/a`, { headers: { cookie: keyCookie }, redirect: "manual" })).status, 303);

  const status = async (user) => (await signIn(user)).landing.status;
  for (forgery of [{ key: "wrong" }, ...[{ exp: 1 }, { aud: "other" }, { aud: ["gabion", "other"] }, { iss: "http://127.0.0.1:1" }, { nonce: "other" }].map((claims) => ({ claims }))]) {
    assert.equal(await status("ann"), 401, JSON.stringify(forgery));
  }
  forgery = undefined;
  assert.deepEqual([await status("root"), await status("group:lab")], [403, 400]);
  assert.match((await signIn("eve")).landing.text, /these groups for you: guests/);

  const [ann, bob] = [await signIn("ann"), await signIn("bob")];
  assert.equal((await ann("/download/lab/a", { headers: { range: "bytes=3-" } })).text, "tent");
  assert.equal((await ann.post("/delete/lab/a?itself", {}, { origin: "http://127.0.0.1:1" })).status, 403);
  assert.equal((await ann("/delete/lab/a?itself")).status, 404);

  const share = async () => `/s/${(await ann.post("/share/lab/a", { days: 1 })).headers.get("location").split("#")[1]}`;
  const works = async (link) => (await fetch(`${origin}${link}/download`)).status === 200;
  const endings = {
    withdrawal: (link) => ann.post("/withdraw", { token: link.slice(3) }),
    replacement: () => put("/lab/a", "content"),
    "restore from the trash": async () => (await gabion("rm", "/lab/a"), gabion("trash", "restore", "/lab/a")),
    mode: () => gabion("chmod", "600", "/lab/a"),
    grant: () => gabion("admin", "key", "withdraw", "web/group:lab", "/lab", "--apply"),
    revocation: () => gabion("admin", "key", "revoke", "web/ann", "--role", "client", "--apply"),
  };
  assert.equal((await ann.post("/share/lab/a", { days: 8 })).status, 400);
  for (const [name, end] of Object.entries(endings)) {
    await gabion("chmod", "666", "/lab/a");
    await grant();
    const link = await share();
    await bob.post("/withdraw", { token: link.slice(3) });
    assert.ok((await works(link)) && !(await bob("/links")).text.includes(link), name);
    await end(link);
    assert.ok(!(await works(link)), name);
  }
  assert.deepEqual([(await ann("/download/lab/a")).status, await status("ann")], [303, 403]);

  const endsAfter = async (end) => {
    people.bob = ["lab"];
    const bob = await signIn("bob");
    const cookie = `gabion-session=${bob.cookies.get("gabion-session")}`;
    const read = async () => (await bob("/download/lab/a", { headers: { cookie } })).status;
    assert.deepEqual(await Promise.all([read(), read(), read()]), [200, 200, 200]);
    await end(bob);
    return read();
  };
  assert.equal(await endsAfter((bob) => bob.post("/sign-out")), 303);
  assert.equal(await endsAfter(() => (people.bob = [])), 403);
  assert.equal(await endsAfter(() => delete people.bob), 303);
});
