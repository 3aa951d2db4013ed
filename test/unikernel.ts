/** A tiny x86 kernel for tests and benchmarks, assembled with binutils. */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { mustRun } from "./e2e/binary.ts";

/**
 * Prints its command line on the serial port, except for the first character, which selects the end: `w`
 * waits forever, `r` resets the machine, and an odd digit is the exit code. The note is the PVH entry point,
 * where %ebx points to `hvm_start_info`.
 */
const source = `
  .section .note.Xen,"a",@note; .long 4, 4, 18; .asciz "Xen"; .long start
  .text; .code32; .globl start
start:
  mov $0x3f8, %dx; mov 24(%ebx), %esi; lodsb; mov %al, %cl
next:
  lodsb; test %al, %al; jz end; out %al, %dx; jmp next
end:
  cmp $'w', %cl; je idle
  cmp $'r', %cl; je reset
  mov %cl, %al; and $15, %al; shr %al; out %al, $0xf4
idle:
  hlt; jmp idle
reset:
  lidt empty; int3
empty: .quad 0
`;

/** Builds the kernel, and returns a new directory in `directory` whose only file is `kernel`. */
export async function buildUnikernel(directory: string): Promise<string> {
  const [root, object] = [join(directory, "unikernel"), join(directory, "unikernel.o")];
  await mkdir(root);
  await Bun.write(`${root}.s`, source);
  await mustRun(["as", "--32", "-o", object, `${root}.s`]);
  await mustRun([
    ...["ld", "-m", "elf_i386", "-Ttext=0x100000", "--section-start=.note.Xen=0x101000"],
    ...["-z", "noseparate-code", "-e", "start", "-o", join(root, "kernel"), object],
  ]);
  return root;
}
