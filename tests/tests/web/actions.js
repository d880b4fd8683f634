// Each action does what its button says, or changes nothing, or says what it has changed.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const fs = require("node:fs");
const { controls, gabion, inspect, issuer, main, openBrowser, origin, put, signIn, startWithProvider } = require("./harness.js");

/** Returns the paths below `path`, with the content of each file. */
async function tree(path) {
  fs.rmSync("copy", { recursive: true, force: true });
  await gabion("download", "-r", path, "copy");
  const content = (name) => (fs.statSync(`copy/${name}`).isFile() ? fs.readFileSync(`copy/${name}`, "utf8") : null);
  return Object.fromEntries(fs.readdirSync("copy", { recursive: true }).sort().map((name) => [name, content(name)]));
}

async function putMany(path, count) {
  fs.rmSync("many", { recursive: true, force: true });
  fs.mkdirSync("many/inner", { recursive: true });
  for (let number = 0; number < count; number++) fs.writeFileSync(`many/${number % 3 ? "" : "inner/"}${number}`, `${number}`);
  await gabion("upload", "-r", "many", path);
}

main(async () => {
  await gabion("mkdir", "-p", "/lab/from", "/lab/to", "/lab/kept", "/lab/small");
  await gabion("admin", "key", "grant", "web/group:lab", "/lab", "--write", "--apply");
  await gabion("versions", "enable", "/lab/kept");
  await startWithProvider({ ann: ["lab"] });
  const page = await openBrowser();
  const { button, link, shows } = controls(page);
  const open = (path) => page.goto(`${origin}${path}`);
  const select = async (...names) => {
    for (const name of names) await page.getByLabel(`Select ${name}`, { exact: true }).check();
  };
  const confirm = (name) => page.getByRole("dialog").getByRole("button", { name, exact: true });
  await open("/files/lab");
  await page.getByLabel("User").fill("ann");
  await page.keyboard.press("Enter");
  await link("from").waitFor();
  const ann = await signIn("ann");

  // The second of three entries is refused, so none is moved or deleted.
  for (const path of ["from/a", "from/b/secret", "from/c", "to/b"]) await put(`/lab/${path}`, path);
  await gabion("chmod", "700", "/lab/from/b");
  const before = await tree("/lab");
  await open("/files/lab/from");
  await select("a", "b", "c");
  await button("Move").click();
  await confirm("Up one folder").click();
  await confirm("to").click();
  await shows("There are no folders here.");
  await inspect(page, "move");
  await confirm("Move here").click();
  await shows("Nothing was moved. /lab/to/b already exists.");
  await open("/files/lab/from");
  await select("a", "b", "c");
  await button("Delete").click();
  await confirm("Delete").click();
  await shows("Nothing was deleted.");
  assert.deepEqual(await tree("/lab"), before);

  // Only the masters refuse a versioned folder. All its files stay, and the page names what has gone before.
  await putMany("/lab/kept/many", 150);
  await put("/lab/first", "first");
  const kept = await tree("/lab/kept");
  await open("/files/lab");
  await select("kept");
  await button("Delete").click();
  await confirm("Delete").click();
  await shows("is a versioned directory");
  assert.match((await ann.post("/delete/lab", [["item", "first"], ["item", "kept"]])).text, /Only these items were deleted: first\./);
  assert.deepEqual(await tree("/lab/kept"), kept);

  // A folder of 150 files takes one line and one step, whether versions or the trash have kept it. What was deleted earlier stays away.
  await gabion("rm", "/lab/kept/many/1");
  delete kept["many/1"];
  await open("/files/lab/kept");
  await select("many");
  await button("Delete").click();
  await confirm("Delete").dblclick();
  await shows("Deleted.");
  await link("History").click();
  await inspect(page, "deleted-folder");
  assert.equal(await page.locator("tbody tr").count(), 1);
  await link("many").click();
  await link("Older").click();
  await link("Newer").waitFor();
  await inspect(page, "history-pages");
  await button("Restore the folder").dblclick();
  await shows("Restored.");
  assert.deepEqual(await tree("/lab/kept"), kept);
  await putMany("/lab/to/many", 150);
  const trashed = await tree("/lab/to");
  await gabion("rm", "-r", "/lab/to/many");
  await open("/history/lab/to");
  await page.getByRole("row", { name: "many" }).getByRole("button").click();
  await shows("Restored.");
  assert.deepEqual(await tree("/lab/to"), trashed);

  // A folder that was only renamed is not called deleted, and one that has gone with its last file is.
  for (const top of ["/lab/plain", "/lab/kept"]) {
    for (const path of ["a/x", "a/y", "gone/1", "gone/2"]) await put(`${top}/t/${path}`, path);
    await gabion("rm", `${top}/t/a/x`);
    await gabion("mv", `${top}/t/a`, `${top}/t/b`);
    await gabion("rm", `${top}/t/gone/1`, `${top}/t/gone/2`);
    await gabion("rm", "--now", "-r", `${top}/t/gone`);
    const { text } = await ann(`/history${top}/t`);
    assert.deepEqual(text.match(/[^"]*\?last-removal/g), [`/restore${top}/t/gone?last-removal`]);
    await ann.post(`/restore${top}/t/gone?last-removal`);
    assert.deepEqual(await tree(`${top}/t/gone`), { 1: "gone/1", 2: "gone/2" });
  }

  // A folder returns to its snapshot after a preview, but not if it has gained something that the preview has not shown.
  await gabion("snapshot", "create", "/lab@monday");
  await put("/lab/to/b", "changed");
  await put("/lab/to/new/deep/file", "new");
  await gabion("mv", "/lab/to/many/inner", "/lab/to/renamed");
  await gabion("rm", "/lab/to/many/2");
  await open("/history/lab/to");
  await page.getByRole("row", { name: "monday" }).getByRole("link", { name: "Restore…" }).click();
  for (const name of ["Replace b", "Remove new with 2 items", "Bring back many/2"]) await page.getByRole("row", { name, exact: true }).waitFor();
  await inspect(page, "restore");
  await put("/lab/to/unseen", "unseen");
  const unseen = await tree("/lab/to");
  await button("Restore").click();
  await shows("Somebody has changed this since the last preview");
  await page.getByRole("row", { name: "Remove unseen" }).waitFor();
  assert.equal((await ann.post("/restore/lab/.snapshot/monday/to")).status, 409);
  assert.deepEqual(await tree("/lab/to"), unseen);
  // Nobody removes a colleague's private folder in this way, or learns what is in it.
  await gabion("chmod", "700", "/lab/to/new/deep");
  const refusal = await ann("/restore/lab/.snapshot/monday/to");
  assert.ok(refusal.status === 403 && !refusal.text.includes("deep/file"), refusal.text);
  await gabion("chmod", "755", "/lab/to/new/deep");
  await open("/restore/lab/.snapshot/monday/to");
  await button("Restore").click();
  await shows("Restored.");
  assert.deepEqual(await tree("/lab/to"), trashed);

  // A double click sends one request, and a renamed file keeps its history.
  let renames = 0;
  await page.route("**/rename/**", (route) => (renames++, route.continue()));
  await open("/files/lab/to/b");
  await button("More").click();
  await button("Rename").click();
  await page.getByLabel("New name").fill("z");
  await confirm("Rename").evaluate((control) => (control.click(), new Promise((resolve) => setTimeout(() => resolve(control.click()))))).catch(() => {});
  await shows("The name was changed.");
  assert.equal(renames, 1);
  await link("History").click();
  await page.getByRole("row", { name: "Replaced" }).first().waitFor();

  // A cancelled upload frees its quota. A finishing one leaves the selection and an open dialog alone.
  await gabion("quota", "set", "/lab/small", "--bytes", "30MiB");
  await put("/lab/small/old", "old");
  for (const name of ["one", "two"]) fs.writeFileSync(name, Buffer.alloc(20 << 20, name));
  let held = Promise.withResolvers();
  await page.route("**/upload/**", (route) => held.resolve(route));
  await open("/files/lab/small");
  await page.locator("#pick-files").setInputFiles("one");
  await held.promise;
  assert.match((await ann("/files/lab/small")).text, /20 MiB for unfinished uploads/);
  await page.locator("#upload-cancel").click();
  await shows("Uploaded 0 files");
  // That also holds for one that would replace a file, in a folder that has been renamed meanwhile.
  await put("/lab/small/inner/e", "e");
  const prepare = (more) => ann.post(`/prepare/lab/small/inner/e?length=${20 << 20}&${more}`);
  await prepare("replace");
  await gabion("mv", "/lab/small/inner", "/lab/small/moved");
  await prepare("restart");
  assert.doesNotMatch((await ann("/files/lab/small")).text, /unfinished|inner/);
  held = Promise.withResolvers();
  await page.locator("#pick-files").setInputFiles("two");
  const route = await held.promise;
  await select("old");
  await button("Delete").click();
  await route.continue();
  await shows("Uploaded 1 file");
  await confirm("Cancel").click();
  await link("two").waitFor();
  assert.ok(await page.getByLabel("Select old").isChecked());

  // Without a trash, a deletion needs a second answer.
  await gabion("admin", "config", "set", "cluster.trash", "0s", "--apply");
  await button("Delete").click();
  await confirm("Delete").click();
  await shows("The trash is turned off.");
  await inspect(page, "permanent");
  assert.equal(await gabion("cat", "/lab/small/old"), "old");
  await button("Delete permanently").click();
  await shows("Deleted");
  await link("two").waitFor();
  assert.equal(await link("old").count(), 0);
  await put("/lab/from/a", "newer");
  assert.match((await ann.post("/restore/lab/.snapshot/monday/from/a")).text, /lost permanently/);
  assert.equal(await gabion("cat", "/lab/from/a"), "newer");

  // A name that is unsafe on Windows displaces no other one in an archive.
  const names = ["a\\b", "a_b", "(2) a_b", "a\\b\\", "a_b\\", "Note", "note", "caf\u00e9", "cafe\u0301"];
  for (const name of names) await put(`/lab/names/${name}`, name);
  fs.writeFileSync("names.zip", (await ann("/download/lab/names")).bytes);
  execFileSync("python3", ["-m", "zipfile", "-e", "names.zip", "unpacked"]);
  const unpacked = (name) => fs.readFileSync(`unpacked/names/${name}`, "utf8");
  assert.deepEqual(fs.readdirSync("unpacked/names").map(unpacked).sort(), names.toSorted());
  assert.equal(new Set(fs.readdirSync("unpacked/names").map((name) => name.toLowerCase().normalize())).size, names.length);
  assert.deepEqual(["a_b", "(2) a_b"].map(unpacked), ["a_b", "(2) a_b"]);

  // An ended session offers a new one.
  await page.context().clearCookies({ name: "gabion-session" });
  await page.waitForLoadState();
  await button("New folder").click();
  await page.getByLabel("Name", { exact: true }).fill("late\n");
  await confirm("Create").click();
  await shows("Your session has ended.");
  await inspect(page, "ended");
  await link("Sign in again").click();
  await link("two").waitFor();

  // After a sign-out, Back shows a prompt, and the provider must ask who is there.
  await page.waitForLoadState();
  await button("Sign out").click();
  assert.ok((await link("Sign out there too").getAttribute("href")).startsWith(`${issuer}/session/end?client_id=gabion`));
  await inspect(page, "signed-out");
  await page.goBack();
  await shows("You have signed out.");
  const asked = page.waitForRequest(`${issuer}/auth?**`);
  await link("Sign in again").click();
  assert.equal(new URL((await asked).url()).searchParams.get("prompt"), "login");
  await link("two").waitFor();
});
