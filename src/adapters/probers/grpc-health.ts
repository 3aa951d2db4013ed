/**
 * A gRPC health check (grpc.health.v1.Health/Check) over HTTP/2 without TLS. Both messages have a single
 * field, so they are encoded by hand: HealthCheckRequest { string service = 1; } and HealthCheckResponse {
 * ServingStatus status = 1; }.
 */
import { connect } from "node:http2";
import { causeText } from "../../model/causes/cause.ts";
import type { NetworkAction, ProbeResult } from "../../ports/prober.ts";

const statusNames = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"] as const;
const serving = 1;
const messageBytesMax = 64;

export function probeGrpc(
  { port, service }: Extract<NetworkAction, { readonly kind: "grpc" }>,
  address: string,
  signal: AbortSignal,
): Promise<ProbeResult> {
  return new Promise((resolve, reject) => {
    const session = connect(`http://${address.includes(":") ? `[${address}]` : address}:${port}`);
    const chunks: Buffer[] = [];
    let bytes = 0;
    let grpcStatus: string | undefined;
    const close = (): void => {
      signal.removeEventListener("abort", abort);
      session.destroy();
    };
    const abort = (): void => {
      close();
      reject(signal.reason);
    };
    signal.addEventListener("abort", abort, { once: true });
    if (signal.aborted) return abort();
    const fail = (error: Error): void => {
      close();
      reject(error);
    };
    session.once("error", fail);
    const stream = session.request({
      ":method": "POST",
      ":path": "/grpc.health.v1.Health/Check",
      "content-type": "application/grpc",
      te: "trailers",
    });
    const note = (headers: Readonly<Record<string, unknown>>): void => {
      const status = headers["grpc-status"];
      if (typeof status === "string") grpcStatus = status;
    };
    stream.on("response", note);
    stream.on("trailers", note);
    stream.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      // A longer response cannot be a HealthCheckResponse.
      if (bytes <= messageBytesMax) chunks.push(chunk);
    });
    stream.once("error", fail);
    stream.once("end", () => {
      close();
      resolve(parseResponse(grpcStatus, Buffer.concat(chunks)));
    });
    stream.end(requestOf(service));
  });
}

/** Encodes the request: five bytes of gRPC framing (compression flag and length), then the message. */
function requestOf(service: string): Buffer {
  const name = Buffer.from(service);
  const message =
    name.length === 0 ? Buffer.alloc(0) : Buffer.concat([Buffer.from([0x0a]), lengthOf(name), name]);
  const header = Buffer.alloc(5);
  header.writeUInt32BE(message.length, 1);
  return Buffer.concat([header, message]);
}

/** Encodes the buffer's length as a protobuf varint. */
function lengthOf({ length }: Buffer): Buffer {
  const bytes: number[] = [];
  let rest = length;
  for (; rest > 0x7f; rest = Math.floor(rest / 0x80)) bytes.push((rest % 0x80) | 0x80);
  return Buffer.from([...bytes, rest]);
}

function parseResponse(grpcStatus: string | undefined, body: Buffer): ProbeResult {
  if (grpcStatus !== undefined && grpcStatus !== "0")
    return { isHealthy: false, detail: causeText("grpc-status", { status: grpcStatus }) };
  // Protobuf omits a field with the default value, so a missing status means 0 (UNKNOWN).
  const status = body.length >= 7 && body[5] === 0x08 ? (body[6] ?? 0) : 0;
  if (body.length < 5) return { isHealthy: false, detail: causeText("grpc-no-response") };
  const name = statusNames[status];
  const detail =
    name === undefined
      ? causeText("grpc-other-health", { status })
      : causeText("grpc-health", { status: name });
  return { isHealthy: status === serving, detail };
}
