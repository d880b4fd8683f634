// The AWS SDK for JavaScript, which sends a stream in unsigned chunks with a checksum behind them.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const path = require("node:path");
const { pipeline } = require("node:stream/promises");
const { S3, GetObjectCommand, PutObjectCommand, UploadPartCopyCommand, paginateListObjectsV2 } = require("@aws-sdk/client-s3");
const { Upload } = require("@aws-sdk/lib-storage");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

const Bucket = process.env.BUCKET;
const client = new S3({ endpoint: process.env.AWS_ENDPOINT_URL, forcePathStyle: true });

async function keys() {
  const all = [];
  for await (const page of paginateListObjectsV2({ client, pageSize: 3 }, { Bucket })) {
    all.push(...(page.Contents ?? []).map((object) => object.Key));
  }
  return all;
}

async function upload() {
  for (const name of fs.readdirSync("source", { recursive: true })) {
    if (fs.statSync(`source/${name}`).isFile()) {
      await client.putObject({ Bucket, Key: `tree/${name}`, Body: fs.createReadStream(`source/${name}`) });
    }
  }
}

async function download() {
  for (const Key of await keys()) {
    const file = Key.replace("tree/", "copy/");
    fs.mkdirSync(path.dirname(file), { recursive: true });
    await pipeline((await client.getObject({ Bucket, Key })).Body, fs.createWriteStream(file));
  }
}

// The SDK moves all x-amz-* headers into the query of a URL that it presigns.
async function presigned() {
  const send = async (command, body) => fetch(await getSignedUrl(client, command), { method: "PUT", body });
  const object = { Bucket, Key: "by url" };
  assert.equal((await send(new PutObjectCommand(object), "any body")).status, 200);
  const summed = new PutObjectCommand({ ...object, ChecksumCRC32: "y/Q5Jg==" });
  assert.equal((await send(summed, "123456789")).status, 200);
  assert.equal((await send(summed, "forged")).status, 400);
  const { UploadId } = await client.createMultipartUpload(object);
  const source = { CopySource: `${Bucket}/by%20url`, CopySourceRange: "bytes=2-4" };
  await send(new UploadPartCopyCommand({ ...object, ...source, UploadId, PartNumber: 1 }));
  assert.equal((await client.listParts({ ...object, UploadId })).Parts[0].Size, 3);
}

async function tour() {
  await presigned();
  // aws-chunked is an encoding of the request, not of the object.
  assert.equal((await client.headObject({ Bucket, Key: "tree/large" })).ContentEncoding, undefined);
  const object = { Bucket, Key: "in parts" };
  await new Upload({ client, params: { ...object, Body: fs.createReadStream("source/large") } }).done();
  const large = fs.readFileSync("source/large");
  assert(large.equals(await (await client.getObject(object)).Body.transformToByteArray()));
  const url = await getSignedUrl(client, new GetObjectCommand({ ...object, ResponseContentType: "video/mp4" }));
  const end = await fetch(url, { headers: { range: "bytes=-100" } });
  assert.deepEqual([end.status, end.headers.get("content-type")], [206, "video/mp4"]);
  assert.deepEqual(Buffer.from(await end.arrayBuffer()), large.subarray(-100));
  await client.deleteObjects({ Bucket, Delete: { Objects: (await keys()).map((Key) => ({ Key })) } });
  await assert.rejects(client.getObject(object), { name: "NoSuchKey" });
  await client.deleteBucket({ Bucket });
}

({ upload, download, tour })[process.argv[2]]();
