// What _connection_guard.py is to Python. Every client of Node opens its socket with this method.
const {appendFileSync} = require("fs");
const {Socket, isIP} = require("net");
const [judgePort, led, closed, logs] = require("./guard.json");

const connect = Socket.prototype.connect;
Socket.prototype.connect = function (...given) {
  const [first, second] = given.flat();
  const to = typeof first === "object" ? first : {port: first, host: second};
  const host = typeof to.host === "string" ? to.host : "localhost";
  const address = `${host}:${to.port}`;
  if (led.includes(Number(to.port)) && (isIP(host) || /^[\w.-]*$/.test(host))) {
    appendFileSync(`${logs}/led`, `${address}\n`);
    const onConnect = given.flat().find((each) => typeof each === "function");
    return connect.call(this, {...to, host: "127.0.0.1", port: judgePort}, onConnect);
  }
  const hosts = closed[Number(to.port)];
  if (!hosts || (hosts.length && !hosts.includes(host))) return connect.apply(this, given);
  appendFileSync(`${logs}/refused`, `${address}\n`);
  process.nextTick(() => this.destroy(new Error(`el juez no deja usar ${address}`)));
  return this;
};
