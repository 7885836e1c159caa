// The topology of RabbitMQ's tutorial 5, in Node: node topics.js emit KEY TEXT | subscribe KEY…

const amqp = require("amqplib");

async function main(role, ...words) {
  const connection = await amqp.connect(process.env.RABBITMQ_URL);
  const channel = await connection.createChannel();
  await channel.assertExchange("topic_logs", "topic", {durable: false});
  if (role === "emit") {
    channel.publish("topic_logs", words[0], Buffer.from(words[1]));
    await channel.close();
    await connection.close();
    return;
  }
  const {queue} = await channel.assertQueue("", {exclusive: true});
  for (const key of words) {
    await channel.bindQueue(queue, "topic_logs", key);
  }
  await channel.consume(queue, (message) => console.log(`received ${message.content}`), {noAck: true});
  console.log("waiting");
}

main(...process.argv.slice(2));
