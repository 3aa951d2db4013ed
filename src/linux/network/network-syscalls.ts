/** FFI bindings for the network system calls that neither Bun nor /proc provides. */
import { FFIType } from "bun:ffi";
import { openLibc } from "../libc.ts";

export function openNetworkCalls() {
  return openLibc({
    socket: { args: ["i32", "i32", "i32"], returns: "i32" },
    send: { args: ["i32", "ptr", "u64", "i32"], returns: FFIType.i64_fast },
    sendto: { args: ["i32", "ptr", "u64", "i32", "ptr", "i32"], returns: FFIType.i64_fast },
    recv: { args: ["i32", "ptr", "u64", "i32"], returns: FFIType.i64_fast },
    connect: { args: ["i32", "ptr", "i32"], returns: "i32" },
    bind: { args: ["i32", "ptr", "i32"], returns: "i32" },
    setsockopt: { args: ["i32", "i32", "i32", "ptr", "i32"], returns: "i32" },
    close: { args: ["i32"], returns: "i32" },
    unshare: { args: ["i32"], returns: "i32" },
    setns: { args: ["i32", "i32"], returns: "i32" },
    mount: { args: ["ptr", "ptr", "ptr", "u64", "ptr"], returns: "i32" },
    umount2: { args: ["ptr", "i32"], returns: "i32" },
  });
}

export type NetworkCalls = ReturnType<typeof openNetworkCalls>;
