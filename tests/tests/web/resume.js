// An upload appears whole or not at all, and continues after the console and the leader are killed.

const assert = require("node:assert/strict");
const crypto = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs");
const net = require("node:net");
const { gabion, main, openBrowser, startConsole } = require("./harness.js");

const LENGTH = 40 << 20;

main(async () => {
  await gabion("admin", "config", "set", "cluster.chunk_size", "2MiB", "--apply");
  let running = await startConsole();
  const address = new URL(running.line);

  // The browser's bytes pass through here, and stop at each limit until its fault has happened.
  let [passed, stop] = [0, Promise.resolve()];
  const faults = [
    [LENGTH / 2, async () => (await running.kill(), (running = await startConsole()), page.request.get(running.line))],
    [(LENGTH * 7) / 8, () => (process.stdout.write("kill the leader\n"), once(process.stdin, "data"))],
  ];
  const valve = net.createServer(async (browser) => {
    const server = net.connect(address.port, address.hostname);
    server.on("error", () => {}).on("close", () => browser.destroy()).pipe(browser.on("error", () => {}));
    try {
      for await (const bytes of browser) {
        if ((passed += bytes.length) > faults[0]?.[0]) {
          const [, fault] = faults.shift();
          stop = gabion("list", "/").then((names) => (assert.doesNotMatch(names, /large/), fault(browser)));
        }
        await stop;
        await new Promise((resolve) => server.write(bytes, resolve));
      }
    } catch (error) {
      if (error instanceof assert.AssertionError) throw error;
    }
    server.destroy();
  });
  await once(valve.listen(0, address.hostname), "listening");

  const page = await openBrowser();
  const offsets = [];
  page.on("request", (request) => request.url().includes("/upload/") && offsets.push(Number(new URL(request.url()).searchParams.get("offset"))));
  await page.goto(running.line.replace(`:${address.port}`, `:${valve.address().port}`));
  const content = crypto.randomBytes(LENGTH);
  fs.writeFileSync("large", content);
  await page.locator("#pick-files").setInputFiles("large");
  await page.getByText("Uploaded 1 file", { exact: true }).waitFor();
  assert.deepEqual(faults, []);
  assert.ok(offsets[0] === 0 && offsets[1] > 0, `${offsets}`);
  assert.ok(Buffer.from(await gabion("cat", "/large"), "latin1").equals(content));

  // What is stored of another file with the same name, length and CRC does not become part of this one.
  const changeButKeepCrc = () => [0x41, 0x06, 0x71, 0xdb, 0x01].forEach((byte, at) => (content[at] ^= byte));
  await gabion("rm", "/large");
  // The kernel's buffers can hold the whole rest of the file, which must not arrive after the page has gone.
  const left = Promise.withResolvers();
  page.once("dialog", (dialog) => dialog.accept());
  faults.push([passed + (LENGTH * 3) / 4, async (browser) => (await page.goto("about:blank"), browser.destroy(), left.resolve())]);
  const folder = page.url();
  await page.locator("#pick-files").setInputFiles("large");
  await left.promise;
  await page.goto(folder);
  changeButKeepCrc();
  fs.writeFileSync("large", content);
  await page.locator("#pick-files").setInputFiles("large");
  await page.getByText("Uploaded 1 file", { exact: true }).waitFor();
  assert.ok(Buffer.from(await gabion("cat", "/large"), "latin1").equals(content));

  // A file that was sent before is recognised, and another one with its CRC is not.
  await page.reload();
  await page.locator("#pick-files").setInputFiles("large");
  await page.getByText("Uploaded 1 file", { exact: true }).waitFor();
  changeButKeepCrc();
  fs.writeFileSync("large", content);
  await page.locator("#pick-files").setInputFiles("large");
  await page.locator("#conflict").waitFor();
});
