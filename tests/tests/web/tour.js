// One person's work in a real browser, with a check of every screen.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const fs = require("node:fs");
const { controls, gabion, inspect, main, openBrowser, origin, put, startWithProvider } = require("./harness.js");

const HOSTILE = `<img src=x onerror=alert(1)>"'&#?%41\u202e.html`;
const LONG = `${"A very long name of a report ".repeat(4)}${"x".repeat(100)}.txt`;

main(async () => {
  await gabion("mkdir", "-p", "/lab/Archive", "/lab/Drafts", "/lab/Empty", "/lab/Private", "/art");
  await gabion("admin", "key", "grant", "web/group:lab", "/lab", "--write", "--apply");
  await gabion("quota", "set", "/lab", "--bytes", "2MiB");
  await gabion("quota", "set", "/lab/Archive", "--bytes", "1MiB");
  await gabion("versions", "enable", "/lab/Drafts");
  await gabion("chmod", "700", "/lab/Private");
  await put("/lab/Budget.csv", "yesterday");
  await put("/lab/Private/secret", "secret");
  await gabion("snapshot", "create", "/lab@monday");
  await put("/lab/Budget.csv", "today");
  for (const content of ["first", "second"]) await put("/lab/Drafts/Paper.txt", content);
  await startWithProvider({ ann: ["lab", "unknown"] });

  const page = await openBrowser();
  page.on("dialog", (dialog) => assert.fail(`a script has run: ${dialog.message()}`));
  const { button, link, shows } = controls(page);
  const downloaded = async (control) => (await Promise.all([page.waitForEvent("download"), control.click()]))[0];

  await page.goto(`${origin}/files/lab/Empty`);
  await page.getByLabel("User").fill("ann");
  await page.keyboard.press("Enter");
  await shows("This folder is empty");
  await inspect(page, "empty");

  // A dropped folder arrives whole, with its empty subfolder and more files than the browser lists at once.
  for (const folder of ["Photos/2026", "Photos/Nothing", "Photos/Many"]) fs.mkdirSync(folder, { recursive: true });
  await page.screenshot({ path: "Photos/2026/Screen.png" });
  for (let number = 0; number < 105; number++) fs.writeFileSync(`Photos/Many/${number}.txt`, `${number}`);
  for (const name of [HOSTILE, LONG, "Logo.svg"]) fs.writeFileSync(name, '<svg xmlns="http://www.w3.org/2000/svg"><script>alert(2)</script></svg>');
  await link("lab").click();
  await link("Photos").or(link("Archive")).waitFor();
  await page.waitForLoadState();
  const session = await page.context().newCDPSession(page);
  const data = { items: [], files: ["Photos", HOSTILE, LONG, "Logo.svg"].map((name) => fs.realpathSync(name)), dragOperationsMask: 1 };
  for (const type of ["dragEnter", "dragOver", "drop"]) await session.send("Input.dispatchDragEvent", { type, x: 600, y: 400, data });
  await shows("Uploaded 109 files");
  await link("Photos").waitFor();
  assert.equal(JSON.parse(await gabion("stat", "-o", "json", "/lab/Photos/2026/Screen.png")).entries[0].owner, "ann");
  await shows(/Quota: .* of 2.0 MiB/);
  await inspect(page, "folder");
  await button("Close").click();

  const archive = await downloaded(link("Download"));
  execFileSync("python3", ["-m", "zipfile", "-e", await archive.path(), "unpacked"]);
  execFileSync("diff", ["-r", "Photos", "unpacked/lab/Photos"]);
  // Only the extended timestamp means the same in every zone.
  const modified = JSON.parse(await gabion("stat", "-o", "json", "/lab/Photos/2026/Screen.png")).entries[0].modified;
  const timestamp = Buffer.from("UT\x05\0\x01....", "latin1");
  timestamp.writeUInt32LE(Math.floor(Date.parse(modified) / 1000), 5);
  assert.ok(fs.readFileSync(await archive.path()).includes(timestamp));
  assert.match(fs.readFileSync("unpacked/Not included.txt", "utf8"), /^lab\/Private: you may not open it/);

  // Names and contents stay text.
  await page.getByRole("link", { name: /^<img src=x/ }).click();
  await shows("<script>alert(2)</script>");
  await inspect(page, "text");
  for (const name of [HOSTILE, "Logo.svg"]) {
    const headers = (await page.request.get(`${origin}/download/lab/${encodeURIComponent(name)}`)).headers();
    assert.deepEqual([headers["content-type"], headers["x-content-type-options"]], ["application/octet-stream", "nosniff"]);
    assert.match(`${headers["content-disposition"]} ${headers["content-security-policy"]}`, /^attachment;.* sandbox;/);
  }
  await page.goto(`${origin}/files/lab/Photos/2026/Screen.png`);
  assert.equal(await page.getByAltText("Preview of Screen.png").evaluate((image) => image.naturalWidth), 1200);
  await inspect(page, "image");

  // The browser records a video, which it must then be able to seek in.
  const video = await page.evaluate(async () => {
    const canvas = document.createElement("canvas");
    const recorder = new MediaRecorder(canvas.captureStream(), { mimeType: "video/webm" });
    const parts = [];
    const painter = setInterval(() => canvas.getContext("2d").fillRect(Math.random() * 300, 50, 9, 9), 20);
    recorder.ondataavailable = ({ data }) => parts.push(data) && new Blob(parts).size > 1000 && recorder.stop();
    recorder.start(100);
    await new Promise((resolve, reject) => {
      recorder.onstop = resolve;
      recorder.onerror = ({ error }) => reject(error);
    });
    clearInterval(painter);
    return [...new Uint8Array(await new Blob(parts).arrayBuffer())];
  });
  await put("/lab/Archive/Talk.webm", Buffer.from(video));
  await page.goto(`${origin}/files/lab/Archive/Talk.webm`);
  await page.waitForFunction(() => document.querySelector("video").videoWidth || document.querySelector("video").error, null, { polling: 100 });
  assert.equal(await page.locator("video").evaluate((video) => video.videoWidth), 300);

  // Yesterday's file takes three clicks, and today's stays in the history. A restriction that Samba has stored since then stays.
  await gabion("xattr", "set", "/lab/Budget.csv", "security.NTACL", "restricted");
  await page.goto(`${origin}/files/lab`);
  await link("Budget.csv").click();
  await link("History").click();
  await page.getByRole("row", { name: "monday" }).getByRole("button").click();
  await shows("yesterday");
  assert.match(await gabion("xattr", "get", "/lab/Budget.csv", "security.NTACL"), /restricted/);
  await link("History").click();
  assert.equal(fs.readFileSync(await (await downloaded(page.getByRole("row", { name: "Replaced" }).first().getByLabel("Download"))).path(), "utf8"), "today");
  await page.goto(`${origin}/history/lab/Drafts/Paper.txt`);
  await page.getByRole("row", { name: "Old version" }).getByRole("button").click();
  await shows("first");

  // A second file of the same name replaces the first only on request, and a full quota is explained.
  await page.goto(`${origin}/files/lab`);
  const files = [["Budget.csv", Buffer.from("tomorrow")], ["Huge.bin", Buffer.alloc(3 << 20)]];
  await page.locator("#pick-files").setInputFiles(files.map(([name, buffer]) => ({ name, buffer, mimeType: "text/plain" })));
  await shows("Replace the file?");
  await inspect(page, "conflict");
  assert.equal(await gabion("cat", "/lab/Budget.csv"), "yesterday");
  await button("Replace").click();
  await shows("Uploaded 1 file, 1 failed");
  await shows(/Huge.bin: .*quota/);
  assert.equal(await gabion("cat", "/lab/Budget.csv"), "tomorrow");
  await button("Close").click();

  // The keyboard alone creates a folder, and moves a file into it.
  const tabTo = async (control) => {
    await page.waitForLoadState();
    for (let presses = 0; !(await control.evaluate((element) => element === document.activeElement)); presses++) {
      assert.ok(presses < 200, "the keyboard does not reach the control");
      await page.keyboard.press("Tab");
    }
  };
  const type = async (control, text) => {
    await tabTo(control);
    await page.keyboard.press("Enter");
    await page.keyboard.press("Control+A");
    await page.keyboard.type(`${text}\n`);
  };
  await type(button("New folder"), "Sorted");
  await shows("The folder was created.");
  await tabTo(page.getByLabel("Select Logo.svg"));
  await page.keyboard.press("Space");
  for (const name of ["Move", "Sorted", "Move here"]) {
    if (name === "Move here") await shows("There are no folders here.");
    await tabTo(button(name));
    await page.keyboard.press("Enter");
  }
  await shows("The move is complete.");
  await button("More").click();
  await inspect(page, "menu");
  await button("Rename").click();
  await page.keyboard.type("Logos\n");
  await page.getByRole("heading", { name: "Logos" }).waitFor();

  // What is deleted comes back from the folder's history, whether the trash or a version has kept it.
  await page.goto(`${origin}/files/lab/Drafts`);
  await page.getByLabel("Select all").check();
  await button("Delete").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await shows("This folder is empty");
  await link("History").click();
  await page.getByRole("row", { name: "Paper.txt" }).first().getByRole("button").click();
  await shows("first");
  await page.goto(`${origin}/files/lab`);
  await page.getByLabel("Select Photos").check();
  await button("Delete").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await shows("Deleted.");
  assert.match(await gabion("admin", "audit", "--path", "/lab/Photos"), /web\/ann/);
  await link("History").click();
  await shows("monday");
  await inspect(page, "history");
  await link("monday").click();
  await shows("This is the snapshot");
  await inspect(page, "snapshot");
  await page.goBack();
  await page.getByRole("row", { name: "Photos" }).first().getByRole("button").click();
  await link("Many").click();
  await link("Next page").click();
  await link("99.txt").waitFor();
  await inspect(page, "pages");

  await page.goto(`${origin}/files/lab/${encodeURIComponent(LONG)}`);
  await button("Share").click();
  await inspect(page, "share");
  await button("Create the link").click();
  const address = await page.getByLabel(/^Link to/).inputValue();
  await inspect(page, "links");
  await page.goto(`${origin}/files/lab/Private`);
  await shows("You do not have access");
  await inspect(page, "denied");
  await button("Sign out").click();
  await shows("You are signed out");
  await page.goto(address);
  await inspect(page, "shared");
  assert.equal((await downloaded(link("Download"))).suggestedFilename().slice(0, 20), LONG.slice(0, 20));
});
