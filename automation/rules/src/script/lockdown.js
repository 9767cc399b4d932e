// Removes the ways to compile code at run time, to share memory, and to read a precise clock.
(() => {
  function Function() {
    throw new TypeError('a script cannot compile code');
  }
  Function.prototype = globalThis.Function.prototype;
  globalThis.Function = Function;
  for (const sample of [function () {}, function* () {}, async function () {}, async function* () {}]) {
    Object.defineProperty(Object.getPrototypeOf(sample), 'constructor', { value: Function });
  }
  const names = ['eval', 'performance', 'queueMicrotask', 'Atomics', 'SharedArrayBuffer', 'FinalizationRegistry'];
  for (const name of names) delete globalThis[name];
  // With these, making any error would run the script's code.
  delete Error.prepareStackTrace;
  delete Error.stackTraceLimit;
  // These ignore their arguments. A script that names one gets those of intl.js.
  for (const name of ['toLocaleString', 'toLocaleDateString', 'toLocaleTimeString']) Date.prototype[name] = undefined;
})();
