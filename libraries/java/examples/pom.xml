<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.github.revokd</groupId>
    <artifactId>revokd-parent</artifactId>
    <version>0.11.0</version>
  </parent>
  <artifactId>examples</artifactId>
  <packaging>pom</packaging>

  <properties>
    <main>example.App</main>
  </properties>

  <modules>
    <module>users</module>
    <module>servlet</module>
    <module>webflux</module>
    <module>jjwt</module>
  </modules>

  <!-- for ../check -->
  <profiles>
    <profile>
      <id>tests</id>
      <modules>
        <module>../tests</module>
      </modules>
    </profile>
    <profile>
      <id>bench</id>
      <modules>
        <module>../tests</module>
        <module>../../../bench/libraries/java</module>
      </modules>
    </profile>
  </profiles>

  <dependencyManagement>
    <dependencies>
      <dependency>
        <groupId>org.springframework.boot</groupId>
        <artifactId>spring-boot-dependencies</artifactId>
        <version>${spring-boot.version}</version>
        <type>pom</type>
        <scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>

  <build>
    <finalName>app</finalName>
    <plugins>
      <!-- java -jar target/app.jar finds its libraries in Maven's local repository. -->
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <configuration>
          <archive>
            <manifest>
              <mainClass>${main}</mainClass>
              <addClasspath>true</addClasspath>
              <classpathLayoutType>repository</classpathLayoutType>
              <classpathPrefix>file:${settings.localRepository}</classpathPrefix>
            </manifest>
          </archive>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
