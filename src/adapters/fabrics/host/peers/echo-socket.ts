/** A non-blocking raw socket for ICMPv6 echo messages (RFC 4443, section 4), with receive timestamps. */
import { FFIType } from "bun:ffi";
import { openLibc, SystemCallError, withPointer } from "../../../../linux/libc.ts";

const familyV6 = 10;
const rawNotBlocking = 3 | 0o2_000_000 | 0o4_000;
const protocolIcmp = 58;
const protocolIpv6 = 41;
const optionFilter = 1;
const optionNeverFragment = 62;
const addressBytes = 28;
/** SIOCGSTAMPNS: the arrival time of the last packet that was read. */
const arrivalTime = 0x8907;
const wallClock = 0;

/**
 * Classic BPF (linux/filter.h): the opcode and jump offsets of each instruction, and the return value that
 * accepts a packet.
 */
const load = [0x20, 0, 0] as const;
const skipUnlessEqual = [0x15, 0, 1] as const;
const finish = [0x06, 0, 0] as const;
const filterStepBytes = 8;
const wholeMessage = 0xffff;
/** Offset of the payload, after type, code, checksum, identifier and sequence number. */
const dataAt = 8;
const optionsOfSocket = 1;
const optionAttachFilter = 26;

export const echoTypes = { request: 128, reply: 129 } as const;

function openEchoCalls() {
  return openLibc({
    socket: { args: ["i32", "i32", "i32"], returns: "i32" },
    setsockopt: { args: ["i32", "i32", "i32", "ptr", "u32"], returns: "i32" },
    sendto: { args: ["i32", "ptr", "u64", "i32", "ptr", "u32"], returns: FFIType.i64_fast },
    recvfrom: { args: ["i32", "ptr", "u64", "i32", "ptr", "ptr"], returns: FFIType.i64_fast },
    ioctl: { args: ["i32", "u64", "ptr"], returns: "i32" },
    clock_gettime: { args: ["i32", "ptr"], returns: "i32" },
    close: { args: ["i32"], returns: "i32" },
  });
}

export class EchoSocket {
  readonly #libc = openEchoCalls();
  /** Set to -1 on close, because the kernel reuses descriptor numbers. */
  #fd: number;
  readonly #time = Buffer.alloc(16);
  readonly #source = Buffer.alloc(addressBytes);
  readonly #sourceLength = Buffer.alloc(4);

  /**
   * Opens the socket in the thread's current network namespace. The socket receives only messages of `type`.
   */
  constructor(type: keyof typeof echoTypes) {
    const { socket, setsockopt } = this.#libc.symbols;
    this.#fd = socket(familyV6, rawNotBlocking, protocolIcmp);
    if (this.#fd < 0) throw new SystemCallError("cannot open an ICMPv6 socket", this.#libc.errno());
    const number = echoTypes[type];
    // In ICMP6_FILTER, a set bit blocks that message type.
    const filter = Buffer.alloc(32, 0xff);
    filter.writeUInt32LE(~(1 << (number & 31)) >>> 0, (number >> 5) * 4);
    const yes = Buffer.from([1, 0, 0, 0]);
    setsockopt(this.#fd, protocolIcmp, optionFilter, filter, filter.length);
    setsockopt(this.#fd, protocolIpv6, optionNeverFragment, yes, yes.length);
    // The first SIOCGSTAMPNS call enables timestamping.
    this.#arrivedAtMs();
  }

  /**
   * Sends a message and returns the send time, on the same clock as `receive`. Send errors are ignored,
   * because they show up as a missing reply.
   */
  send(message: Buffer, address: string): number {
    const destination = Buffer.alloc(addressBytes);
    destination.writeUInt16LE(familyV6, 0);
    Buffer.from(address, "hex").copy(destination, 8);
    const { sendto, clock_gettime: readClock } = this.#libc.symbols;
    readClock(wallClock, this.#time);
    const atMs = this.#milliseconds();
    sendto(this.#fd, message, message.length, 0, destination, destination.length);
    return atMs;
  }

  /**
   * Attaches a filter that keeps only messages whose payload begins with these four bytes. Otherwise replicas
   * could flood the socket.
   */
  filterByPrefix(start: Buffer): void {
    const steps = Buffer.concat([
      filterStep(load, dataAt),
      filterStep(skipUnlessEqual, start.readUInt32BE(0)),
      filterStep(finish, wholeMessage),
      filterStep(finish, 0),
    ]);
    const header = Buffer.alloc(16);
    header.writeUInt16LE(steps.length / filterStepBytes, 0);
    const program = withPointer(header, 8, steps);
    const { setsockopt } = this.#libc.symbols;
    if (setsockopt(this.#fd, optionsOfSocket, optionAttachFilter, program, header.length) !== 0)
      throw new SystemCallError("cannot attach a filter to the ICMPv6 socket", this.#libc.errno());
  }

  /**
   * Reads the start of the next message into `into`, or returns undefined if none is pending. `source` is in
   * hexadecimal.
   */
  receive(into: Buffer): { readonly source: string; readonly atMs: number } | undefined {
    this.#sourceLength.writeUInt32LE(addressBytes);
    const length = this.#libc.symbols.recvfrom(
      this.#fd,
      into,
      into.length,
      0,
      this.#source,
      this.#sourceLength,
    );
    if (Number(length) < 0) return undefined;
    return { source: this.#source.toString("hex", 8, 24), atMs: this.#arrivedAtMs() };
  }

  close(): void {
    if (this.#fd === -1) return;
    this.#libc.symbols.close(this.#fd);
    this.#fd = -1;
    this.#libc.close();
  }

  #arrivedAtMs(): number {
    this.#libc.symbols.ioctl(this.#fd, arrivalTime, this.#time);
    return this.#milliseconds();
  }

  /** Converts the struct timespec in `#time` to milliseconds. */
  #milliseconds(): number {
    return Number(this.#time.readBigInt64LE(0)) * 1_000 + Number(this.#time.readBigInt64LE(8)) / 1e6;
  }
}

function filterStep([code, ifTrue, ifFalse]: readonly [number, number, number], value: number): Buffer {
  const step = Buffer.alloc(filterStepBytes);
  step.writeUInt16LE(code, 0);
  step.writeUInt8(ifTrue, 2);
  step.writeUInt8(ifFalse, 3);
  step.writeUInt32LE(value, 4);
  return step;
}
