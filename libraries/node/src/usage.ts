// What the application does with any of its clients.

interface Usage {
  /** A client has been asked to check a token, or the process has been warned that none was. */
  checks: boolean;
}

/** In the global registry, because ESM and CommonJS side by side, and each bundle of Next.js, load this file again. */
export const usage = ((globalThis as Record<symbol, Usage | undefined>)[Symbol.for('revokd.usage')] ??= {
  checks: false,
});

export function noteLogout(log: (message: string) => void): void {
  if (usage.checks) return;
  usage.checks = true;
  log(
    'this process logs tokens out but has never checked one: unless another process checks them, they stay usable. ' +
      'Test it with revokd doctor --url',
  );
}
