// Package advice builds the commands that Signpost suggests to operators, so that they work as printed.
//
// The code that detects a problem knows what to do, but not how its reader reaches the pool: a remedy is often written on one machine,
// relayed by a second, and read on a third, with another data directory. A suggestion is therefore built in up to three steps:
//
//	the author names the command       Command.With     signpost store check
//	an assigner names the indexer      AtIndexer        signpost store check --admin https://10.0.0.2:3002
//	the reader adds its own access     Setup.Complete   signpost store check --admin 10.0.0.2:3002 --data /srv/index
//
// A message with advice is a [Text], which lists its commands beside its words. Only listed commands are completed or marked up, and only
// [Command.With] creates one. Text from a publisher therefore stays text, even if it reads like a command. [Textf] and [Errorf] keep the
// commands of their arguments. Between processes, the list travels as [Commands], in a field or a header beside the words. A command
// without --admin is meant for the daemon that sent the message.
//
// Commands belong in remedies, errors, the results of operators' requests, and attributes of log records. A description, such as the
// detail of a health condition, is a plain string, and may quote outside text.
//
// Every suggested command is in the catalog in commands.go. TestMessagesUseTheCatalog, in cmd/signpost, rejects any other, and
// TestSuggestedCommandsConnect, in e2e, runs the whole catalog against signpost serve and against separate daemons.
package advice
